// Returns the jobs per second. A new job replaces each completed one, so that 64 jobs are in the queue until the time is up.
export async function measureJobRate(seconds, add, worker, startWorker) {
  await Promise.all(Array.from({ length: 64 }, add));
  const start = performance.now();
  let [added, completed] = [64, 0];
  await new Promise((resolve, reject) => {
    worker.on('error', reject).on('completed', () => {
      if (performance.now() - start < 1000 * seconds) {
        added++;
        add().catch(reject);
      }
      if (++completed === added) resolve();
    });
    startWorker();
  });
  return (1000 * completed) / (performance.now() - start);
}
