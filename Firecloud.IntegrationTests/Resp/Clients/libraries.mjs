// Checks one npm package with a client on each of the given ports. Usage: node libraries.mjs PACKAGE PORT...
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import Redis from 'ioredis';

const [name, ...ports] = process.argv.slice(2);
const clients = ports.map((port) => new Redis({ host: '127.0.0.1', port: Number(port), retryStrategy: null }));
const hour = 3_600_000;

// Starts the given number of calls at once, and distributes them over the instances.
const compete = (count, instances, call) =>
  Promise.all(Array.from({ length: count }, (_, i) => call(instances[i % instances.length])));

async function until(condition, message) {
  for (const deadline = Date.now() + 60_000; !(await condition()); await delay(20)) assert.ok(Date.now() < deadline, message);
}

// Checks mutual exclusion with a counter that loses an increment if two holders overlap.
async function assertExclusive(instances, acquire) {
  let counter = 0;
  await compete(12, instances, async (instance) => {
    const release = await acquire(instance);
    const read = counter;
    await delay(5);
    counter = read + 1;
    await release();
  });
  assert.equal(counter, 12);
}

const checks = {
  async bullmq() {
    const { FlowProducer, Queue, QueueEvents, Worker } = await import('bullmq');
    const at = (node) => ({ connection: { host: '127.0.0.1', port: Number(ports[node]) } });
    const paint = async (job) => {
      if (job.attemptsMade < job.data.failures) throw new Error('out of paint');
      await job.updateProgress(50);
      return job.data.color ?? Object.values(await job.getChildrenValues()).sort();
    };
    const queue = new Queue('paint', at(0));
    // By default, the listener would miss the events that precede its first read.
    const events = new QueueEvents('paint', { ...at(1), lastEventId: '0' });
    const flows = new FlowProducer(at(2));
    const worker = new Worker('paint', paint, at(3));
    const parts = [worker, flows, events, queue];
    const errors = [];
    for (const part of parts) part.on('error', (error) => errors.push(error));
    const progressed = once(events, 'progress');
    const run = async (data, options) => (await queue.add('car', data, options)).waitUntilFinished(events);

    assert.equal(await run({ color: 'blue' }), 'blue');
    assert.deepEqual((await progressed)[0], { jobId: '1', data: 50 });
    assert.equal(await run({ color: 'red' }, { delay: 50, priority: 1 }), 'red');
    assert.equal(await run({ color: 'green', failures: 1 }, { attempts: 2 }), 'green');
    await assert.rejects(run({ failures: 1 }), /out of paint/);
    const children = ['black', 'white'].map((color) => ({ name: 'panel', queueName: 'paint', data: { color } }));
    const { job: parent } = await flows.add({ name: 'car', queueName: 'paint', data: {}, children });
    assert.deepEqual(await parent.waitUntilFinished(events), ['black', 'white']);
    assert.deepEqual(await queue.getJobCounts('completed', 'failed', 'active'), { completed: 6, failed: 1, active: 0 });
    await queue.obliterate();
    assert.equal(await queue.getJob('1'), undefined);
    assert.deepEqual(errors, []);
    for (const part of parts) await part.close();
  },

  async 'rate-limiter-flexible'() {
    const { RateLimiterRedis, RateLimiterRes } = await import('rate-limiter-flexible');
    const { createClient } = await import('redis');
    // The package sends different commands through ioredis and node-redis, so both clients share the limit.
    const nodeRedis = await createClient({ socket: { host: '127.0.0.1', port: Number(ports[0]) } }).connect();
    const options = { keyPrefix: 'flexible', points: 10, duration: 3600 };
    const limiters = [
      new RateLimiterRedis({ ...options, storeClient: nodeRedis, useRedisPackage: true }),
      ...clients.slice(1).map((storeClient) => new RateLimiterRedis({ ...options, storeClient })),
    ];
    const consume = (limiter) =>
      limiter.consume('user').then(
        (result) => result.remainingPoints,
        (rejection) => (rejection instanceof RateLimiterRes ? null : Promise.reject(rejection)),
      );

    const remaining = await compete(32, limiters, consume);
    assert.deepEqual(remaining.filter((points) => points !== null).sort(), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    for (const limiter of limiters) {
      const state = await limiter.get('user');
      assert.equal(state.consumedPoints, 32);
      assert.ok(state.msBeforeNext > 0 && state.msBeforeNext <= hour, `${state.msBeforeNext}`);
    }
    await limiters[1].delete('user');
    assert.equal(await consume(limiters[0]), 9);
    await limiters[2].block('user', 3600);
    assert.equal(await consume(limiters[3]), null);
    await nodeRedis.close();
  },

  async 'rate-limit-redis'() {
    const { default: express } = await import('express');
    const { rateLimit } = await import('express-rate-limit');
    const { RedisStore } = await import('rate-limit-redis');
    const apps = await compete(clients.length, clients, async (client) => {
      const store = new RedisStore({ sendCommand: (...words) => client.call(...words) });
      const limiter = rateLimit({ windowMs: hour, limit: 10, keyGenerator: () => 'user', store });
      const server = express().use(limiter, (_, response) => response.send('ok')).listen(0, '127.0.0.1');
      await once(server, 'listening');
      return { limiter, server };
    });
    const request = async ({ server }) => (await fetch(`http://127.0.0.1:${server.address().port}/`)).status;

    assert.deepEqual((await compete(32, apps, request)).sort(), [...Array(10).fill(200), ...Array(22).fill(429)]);
    assert.equal((await apps[1].limiter.getKey('user')).totalHits, 32);
    await apps[2].limiter.resetKey('user');
    await until(async () => (await request(apps[3])) === 200, 'The limit was not reset.');
    for (const { server } of apps) server.close().closeAllConnections();
  },

  async redlock() {
    const { default: Redlock } = await import('redlock');
    const create = (client, retryCount) => new Redlock([client], { retryCount, retryDelay: 10, retryJitter: 5 });
    await assertExclusive(
      clients.map((client) => create(client, -1)),
      async (redlock) => {
        const lock = await redlock.lock('redlock:counter', hour);
        return () => lock.unlock();
      },
    );

    // Redlock reports a server error as a failed attempt, so an error must not pass for a held lock.
    const [first, second] = [1, 2].map((node) => create(clients[node], 0).on('clientError', (error) => assert.ifError(error)));
    const lock = await first.lock(['redlock:a', 'redlock:b'], hour);
    await assert.rejects(second.lock('redlock:b', hour), Redlock.LockError);
    await lock.extend(2 * hour);
    assert.ok((await clients[3].pttl('redlock:a')) > hour);
    await lock.unlock();
    await second.lock('redlock:b', hour);
    await assert.rejects(lock.extend(hour), Redlock.LockError);
  },

  async 'redis-semaphore'() {
    const { Mutex, Semaphore, MultiSemaphore } = await import('redis-semaphore');
    const waiting = { lockTimeout: hour, acquireTimeout: 60_000, retryInterval: 10 };
    await assertExclusive(clients, async (client) => {
      const mutex = new Mutex(client, 'counter', waiting);
      await mutex.acquire();
      return () => mutex.release();
    });

    const single = { ...waiting, acquireAttemptsLimit: 1 };
    for (const [create, expected] of [
      [(client) => new Semaphore(client, 'pool', 3, single), 3],
      [(client) => new MultiSemaphore(client, 'pairs', 5, 2, single), 2],
    ]) {
      const attempts = await compete(12, clients, async (client) => {
        const semaphore = create(client);
        return (await semaphore.tryAcquire()) ? [semaphore] : [];
      });
      const holders = attempts.flat();
      assert.equal(holders.length, expected);
      await holders.pop().release();
      holders.push(create(clients[1]));
      assert.equal(await holders.at(-1).tryAcquire(), true);
      assert.equal(await create(clients[2]).tryAcquire(), false);
      for (const holder of holders) await holder.release();
    }

    // A holder renews its permit, and detects that the permit has been deleted.
    let lost = false;
    const held = new Semaphore(clients[1], 'renewed', 1, { ...waiting, refreshInterval: 20, onLockLost: () => (lost = true) });
    await held.acquire();
    const renewedAt = async () => Number(await clients[2].zscore('semaphore:renewed', held.identifier));
    const before = await renewedAt();
    await until(async () => (await renewedAt()) > before, 'The permit was not renewed.');
    assert.equal(lost, false);
    await clients[2].del('semaphore:renewed');
    await until(() => lost, 'The holder did not detect the loss of its permit.');
  },
};

await checks[name]();
for (const client of clients) await client.quit();
console.log(`${name} passed`);
