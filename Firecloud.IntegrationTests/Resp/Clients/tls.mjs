// Usage: node tls.mjs PORT ROOT CHAIN KEY
// Runs three sessions for each TLS version, each of which offers to resume the previous one, and prints one line per session.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import tls from "node:tls";

const port = Number(process.argv[2]);
const [ca, cert, key] = process.argv.slice(3).map((file) => readFileSync(file));
const bulk = (text) => `$${text.length}\r\n${text}\r\n`;
const array = (...items) => `*${items.length}\r\n${items.map(bulk).join("")}`;
const value = "0123456789".repeat(50_000);

function connect(options) {
  const socket = tls.connect({ host: "127.0.0.1", port, ca, cert, key, ...options }).setEncoding("latin1");
  let received = "";
  socket.on("data", (data) => (received += data));
  socket.expect = async (expected) => {
    while (received.length < expected.length && expected.startsWith(received.slice(0, 20))) await once(socket, "data");
    assert.ok(received === expected, received.slice(0, 200));
    received = "";
  };
  socket.call = (request, expected) => (socket.write(request), socket.expect(expected));
  return socket;
}

for (const maxVersion of ["TLSv1.2", "TLSv1.3"]) {
  const subscriber = connect({ maxVersion });
  await subscriber.call(array("SUBSCRIBE", maxVersion), `*3\r\n${bulk("subscribe")}${bulk(maxVersion)}:1\r\n`);
  let session;
  for (let i = 0; i < 3; i++) {
    const client = connect({ maxVersion, session }).on("session", (ticket) => (session = ticket));
    await client.call(array("SET", "k", value), "+OK\r\n");
    await client.call(array("GET", "k").repeat(4), bulk(value).repeat(4));
    await client.call(array("PUBLISH", maxVersion, "m"), ":1\r\n");
    await subscriber.expect(array("message", maxVersion, "m"));
    await subscriber.call(array("PING"), array("pong", ""));
    console.log(client.getProtocol(), client.isSessionReused() ? "resumed" : "new");
    const closed = once(client, "close");
    await client.call(array("GET", "k") + array("QUIT"), `${bulk(value)}+OK\r\n`);
    await closed;
  }
  await once(subscriber.end(), "close");
}
