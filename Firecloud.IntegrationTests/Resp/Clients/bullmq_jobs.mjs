// Usage: node bullmq_jobs.mjs (PORT | URL) (work FILE | enqueue COUNT | measure SECONDS).
// StreamFailoverTests and StreamsBench run this script.
import { appendFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';
import { measureJobRate } from './job_rate.mjs';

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
  const worker = new Worker('jobs', async () => {}, { connection, concurrency: 8, autorun: false });
  const add = () => queue.add('empty', {}, { removeOnComplete: true });
  console.log(await measureJobRate(Number(argument), add, worker, () => worker.run()));
  await worker.close();
  await queue.close();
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
