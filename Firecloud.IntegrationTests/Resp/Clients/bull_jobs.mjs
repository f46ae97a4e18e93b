// Usage: node bull_jobs.mjs PORT (work FILE | enqueue COUNT). JobQueueTests runs this script.
import { appendFileSync } from 'node:fs';
import Queue from 'bull';

const [port, role, argument] = process.argv.slice(2);
const queue = new Queue('jobs', { redis: { host: '127.0.0.1', port: Number(port) } });

if (role === 'work') {
  queue.on('error', (error) => console.error(error.message));
  queue.process(8, async (job) => appendFileSync(argument, `${job.data.number}\n`));
} else {
  const last = Number(argument);
  for (let number = 1; number < last; number++) await queue.add({ number }, { removeOnComplete: true });
  const delayed = await queue.add({ number: last }, { delay: 1000 });
  await delayed.finished();
  await queue.close();
}
