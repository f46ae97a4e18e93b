// Usage: node bullmq_jobs.mjs (PORT | URL) (work FILE | enqueue COUNT | measure WORKERS).
// StreamFailoverTests and BullMqLoad run this script.
import { appendFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';

const [server, role, argument] = process.argv.slice(2);
const connection = Number(server) ? { host: '127.0.0.1', port: Number(server) } : { url: server };
const queue = new Queue('jobs', { connection });

// The job ID makes it safe to repeat an attempt whose outcome is unknown.
const enqueue = (number) =>
  queue
    .add('record', { number }, { jobId: `job-${number}` })
    .catch((error) => (error.message.startsWith('UNKNOWN') ? enqueue(number) : Promise.reject(error)));

if (role === 'work') {
  const record = async (job) => appendFileSync(argument, `${job.data.number}\n`);
  for (let i = 0; i < 8; i++) new Worker('jobs', record, { connection }).on('error', (error) => console.error(error.message));
} else if (role === 'measure') {
  // Each line of the input starts a run of that many milliseconds, which prints the number of its jobs. A new job replaces each
  // completed one, so that eight jobs per worker are in the queue until the time is up.
  const worker = new Worker('jobs', async () => {}, { connection, concurrency: Number(argument) });
  const keptJobs = 1000;
  let [end, added, completed] = [0, 0, 0];
  // The first run continues until the queue has reached its limit of retained completed jobs.
  let missingJobs = keptJobs - (await queue.getCompletedCount());
  const add = () => {
    added++;
    queue.add('empty', {}, { removeOnComplete: { count: keptJobs } });
  };
  worker.on('completed', () => {
    if (performance.now() < end || added < missingJobs) add();
    if (++completed < added) return;
    missingJobs = 0;
    console.log(`${completed}`);
  });
  for await (const milliseconds of createInterface({ input: process.stdin })) {
    [end, added, completed] = [performance.now() + Number(milliseconds), 0, 0];
    while (added < 8 * Number(argument)) add();
  }
  process.exit();
} else {
  const count = Number(argument);
  let last = 0;
  const produce = async () => {
    while (last < count) await enqueue(++last);
  };
  await Promise.all(Array.from({ length: 8 }, produce));
  while ((await queue.getCompletedCount()) < count) await delay(200);
  await queue.close();
}
