/** Node accepts an unknown V8 flag with only a message, so the effect itself is checked. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

/** Replaces the objects of a live set ten times, so that they become garbage in the old space. */
const churn = `
  import { getHeapStatistics } from 'node:v8';
  import { parentPort } from 'node:worker_threads';
  const live = Array.from({ length: 10_000 });
  let peak = 0;
  for (let step = 0; step < 10 * live.length; step += 1) {
    live[step % live.length] = new Array(1000).fill(step);
    if (step % 100 === 0) peak = Math.max(peak, getHeapStatistics().used_heap_size);
  }
  parentPort.postMessage(String(peak / (live.length * 8000)));`;

test("a thread's heap stays below twice its live size", async () => {
  const program = `
    import { Worker } from 'node:worker_threads';
    import { limitHeapGrowth } from ${JSON.stringify(import.meta.resolve('./heap-growth.ts'))};
    limitHeapGrowth();
    new Worker(${JSON.stringify(churn)}, { eval: true }).on('message', console.log);`;
  // With incremental marking the peak would depend on timing, and the default factor depends on
  // the heap's limit.
  const flags = ['--no-incremental-marking', '--max-semi-space-size=8', '--max-old-space-size=4096'];
  const { stdout, stderr } = await promisify(execFile)(
    process.execPath, [...flags, '--input-type=module', '--eval', program]);
  expect(stderr).toBe('');
  expect(Number.parseFloat(stdout)).toBeLessThan(2);
});
