// Usage: defaults.mjs ioredis|node-redis FILE CA PASSWORD HOST:PORT...
//
// Runs the workload that DefaultClient.cs describes.
import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import Redis from "ioredis";
import { createSentinel } from "redis";

const [library, path, caFile, password, ...addresses] = process.argv.slice(2);
const nodes = addresses.map((address) => ({ host: address.split(":")[0], port: Number(address.split(":")[1]) }));
const [name, username, tls] = ["firecloud", "app", { ca: readFileSync(caFile) }];

async function connect() {
    if (library === "ioredis") {
        const sentinel = { sentinelUsername: username, sentinelPassword: password, sentinelTLS: tls };
        const client = new Redis({ name, sentinels: nodes, username, password, tls, enableTLSForSentinelMode: true, ...sentinel });
        return (...command) => client.call(...command);
    }
    const options = { username, password, socket: { tls: true, ...tls } };
    const client = createSentinel({ name, sentinelRootNodes: nodes, nodeClientOptions: options, sentinelClientOptions: options });
    await client.on("error", (error) => console.log(error.message)).connect();
    return (...command) => client.sendCommand(false, command);
}

async function repeat(worker, pauseMs, operation) {
    for (let step = 1; ; step++) {
        const started = Date.now();
        const result = await operation(step).catch((error) => `error ${error.message}`);
        appendFileSync(path, `${worker} ${started} ${Date.now()} ${result}\n`);
        await sleep(pauseMs);
    }
}

const [send, sendBlocking] = [await connect(), await connect()];
for (const counter of ["a", "b", "c", "d"]) repeat(counter, 20, () => send("INCR", `app:${counter}`));
repeat("push", 50, (job) => send("LPUSH", "app:jobs", `${job}`).then(() => job));
repeat("pop", 10, () => sendBlocking("BRPOP", "app:jobs", "1").then((popped) => popped?.[1] ?? 0));
