// Usage: node bull_jobs.mjs PORT (work FILE | enqueue COUNT | measure SECONDS). JobQueueTests and QueuesBench run this script.
import { appendFileSync } from 'node:fs';
import Queue from 'bull';

const [port, role, argument] = process.argv.slice(2);
const queue = new Queue('jobs', { redis: { host: '127.0.0.1', port: Number(port) } });

if (role === 'work') {
  queue.on('error', (error) => console.error(error.message));
  queue.process(8, async (job) => appendFileSync(argument, `${job.data.number}\n`));
} else if (role === 'measure') {
  // A new job replaces each completed one, so that 64 jobs are in the queue until the time is up.
  const add = () => queue.add({}, { removeOnComplete: true });
  await Promise.all(Array.from({ length: 64 }, add));
  const start = performance.now();
  let [added, completed] = [64, 0];
  await new Promise((resolve, reject) => {
    queue.on('error', reject).on('completed', () => {
      if (performance.now() - start < 1000 * Number(argument)) {
        added++;
        add().catch(reject);
      }
      if (++completed === added) resolve();
    });
    queue.process(8, async () => {});
  });
  console.log((1000 * completed) / (performance.now() - start));
  await queue.close();
} else {
  const last = Number(argument);
  for (let number = 1; number < last; number++) await queue.add({ number }, { removeOnComplete: true });
  const delayed = await queue.add({ number: last }, { delay: 1000 });
  await delayed.finished();
  await queue.close();
}
