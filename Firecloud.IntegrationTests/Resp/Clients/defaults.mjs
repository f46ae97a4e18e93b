// Usage: defaults.mjs (ioredis|node-redis)/(sentinel|cluster) FILE CA PASSWORD HOST:PORT...
//
// Runs the workload that DefaultClient.cs describes.
import { appendFileSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import Redis from "ioredis";
import { createCluster, createSentinel } from "redis";

const [variant, path, caFile, password, ...addresses] = process.argv.slice(2);
const [library, mode] = variant.split("/");
const nodes = addresses.map((address) => ({ host: address.split(":")[0], port: Number(address.split(":")[1]) }));
const [name, username, tls] = ["firecloud", "app", { ca: readFileSync(caFile) }];

async function connectToSentinel() {
    if (library === "ioredis") {
        const sentinel = { sentinelUsername: username, sentinelPassword: password, sentinelTLS: tls };
        const client = new Redis({ name, sentinels: nodes, username, password, tls, enableTLSForSentinelMode: true, ...sentinel });
        return { send: (...command) => client.call(...command) };
    }
    const options = { username, password, socket: { tls: true, ...tls } };
    const client = createSentinel({ name, sentinelRootNodes: nodes, nodeClientOptions: options, sentinelClientOptions: options });
    await client.on("error", (error) => console.log(error.message)).connect();
    return { send: (...command) => client.sendCommand(false, command) };
}

async function connectToCluster() {
    if (library === "ioredis") {
        const client = new Redis.Cluster(nodes, { redisOptions: { username, password, tls } });
        return {
            send: (...command) => client.call(...command),
            scan: () => Promise.all(client.nodes("master").map((node) => node.scanStream().toArray())),
        };
    }
    const defaults = { username, password, socket: { tls: true, ...tls } };
    const client = createCluster({ rootNodes: nodes.map((socket) => ({ socket })), defaults });
    await client.on("error", (error) => console.log(error.message)).connect();
    const scanNode = async (node) => Readable.from((await client.nodeClient(node)).scanIterator()).toArray();
    return {
        send: (...command) => client.sendCommand(command[1], false, command),
        scan: () => Promise.all(client.masters.map(scanNode)),
    };
}

async function repeat(worker, pauseMs, operation) {
    for (let step = 1; ; step++) {
        const started = Date.now();
        const result = await operation(step).catch((error) => `error ${error.message}`);
        appendFileSync(path, `${worker} ${started} ${Date.now()} ${result}\n`);
        await sleep(pauseMs);
    }
}

const connect = mode === "cluster" ? connectToCluster : connectToSentinel;
const jobs = `app:${library}:jobs`;
const [{ send, scan }, { send: sendBlocking }] = [await connect(), await connect()];
for (const counter of ["a", "b", "c", "d"]) repeat(counter, 20, () => send("INCR", `app:${library}:${counter}`));
repeat("push", 50, (job) => send("LPUSH", jobs, `${job}`).then(() => job));
repeat("pop", 10, () => sendBlocking("BRPOP", jobs, "1").then((popped) => popped?.[1] ?? 0));
while (scan) {
    await sleep(100);
    if (!existsSync(`${path}.scan`)) continue;
    const keys = await scan().catch((error) => [`error ${error.message}`]);
    writeFileSync(`${path}.keys`, keys.flat(2).join("\n"));
    rmSync(`${path}.scan`);
}
