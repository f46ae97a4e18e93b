// Usage: failover.mjs ioredis|node-redis sentinel|proxy FILE HOST:PORT...
//
// Uses the settings of docs/guides/redis-clients.md, and appends the start and end time of each successful operation to FILE.
// ClientFailoverTests runs this script.
import { appendFileSync } from "node:fs";
import Redis from "ioredis";
import { createClient, createSentinel } from "redis";

const [library, route, path, ...addresses] = process.argv.slice(2);
const nodes = addresses.map((address) => ({ host: address.split(":")[0], port: Number(address.split(":")[1]) }));

function createIoredis() {
    const timeouts = { commandTimeout: 6000, connectTimeout: 1000 };
    const options = { ...timeouts, autoResendUnfulfilledCommands: false, retryStrategy: () => 200 };
    return route === "sentinel"
        ? new Redis({ ...options, name: "firecloud", sentinels: nodes, failoverDetector: true, sentinelCommandTimeout: 500 })
        : new Redis({ ...options, ...nodes[0] });
}

function createNodeRedis() {
    const socket = { connectTimeout: 1000 };
    return route === "sentinel"
        ? createSentinel({
              name: "firecloud",
              sentinelRootNodes: nodes,
              scanInterval: 2000,
              nodeClientOptions: { socket },
              sentinelClientOptions: { socket: { connectTimeout: 500 } },
          })
        : createClient({ socket: { ...socket, ...nodes[0], reconnectStrategy: 200 } });
}

const client = library === "ioredis" ? createIoredis() : createNodeRedis();
client.on("error", (error) => console.log(error.message));
if (library === "node-redis") await client.connect();
setInterval(() => {
    const started = Date.now();
    client.incr(library).then(
        () => appendFileSync(path, `${started} ${Date.now()}\n`),
        (error) => console.log(error.message),
    );
}, 250);
