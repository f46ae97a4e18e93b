// Usage: node bullmq_backlog.mjs (due | trim | drain | rescue) JOBS BYTES PORT... Lets a backlog build up, and then removes it.
// One worker runs on each port, with the default settings of BullMQ.
import assert from 'node:assert/strict';
import { randomBytes, randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';

const [scenario, ...numbers] = process.argv.slice(2);
const [count, bytes, ...ports] = numbers.map(Number);
const connect = (port) => ({ host: '127.0.0.1', port });
const queue = new Queue(randomUUID(), { connection: connect(ports[0]) });

async function add(total, options) {
  const create = () => ({ name: 'job', data: { text: randomBytes((bytes * 3) / 4).toString('base64') }, opts: options });
  for (let added = 0; added < total; added += 50) {
    await queue.addBulk(Array.from({ length: Math.min(50, total - added) }, create));
  }
}

// Runs the given number of jobs, and fails on the first error.
async function work(total) {
  const completed = new Set();
  const workers = ports.map((port) => new Worker(queue.name, async () => {}, { connection: connect(port), concurrency: 4 }));
  await new Promise((resolve, reject) => {
    for (const worker of workers) {
      worker.on('error', reject).on('failed', (_, error) => reject(error));
      worker.on('completed', (job) => completed.add(job.id).size === total && resolve());
    }
  });
  await Promise.all(workers.map((worker) => worker.close()));
}

async function addDue() {
  await add(count, { delay: 1, removeOnComplete: true });
  await delay(1);
}

async function timed(action) {
  const start = performance.now();
  await action();
  console.error(`${scenario}: ${Math.round(performance.now() - start)} ms`);
}

const scenarios = {
  async due() {
    await addDue();
    await timed(() => work(count));
  },
  async trim() {
    await add(count, {});
    await work(count);
    await add(20, { removeOnComplete: 10 });
    await timed(() => work(20));
    assert.equal(await queue.getCompletedCount(), 10);
  },
  async drain() {
    await add(count, {});
    await timed(() => queue.drain());
  },
  // The backlog exceeds the limits. This is the procedure in docs/guides/lua.md.
  async rescue() {
    await addDue();
    const stuck = new Worker(queue.name, null, { connection: connect(ports[0]) });
    await assert.rejects(stuck.getNextJob('token'), /firecloud\.limits\.transaction/);
    await stuck.close();
    while ((await queue.getDelayedCount()) > 0) {
      for (const job of await queue.getDelayed(0, 49)) await job.promote();
    }
    await work(count);
  },
};

await scenarios[scenario]();
assert.equal(await queue.getJobCountByTypes('waiting', 'delayed', 'active', 'failed'), 0);
await queue.close();
console.log('passed');
