/** The cold start of a WASM function, beside that of an empty process in the same run. */
import { execFile } from 'node:child_process';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { functionDefinition } from '../../../contracts/functions/function.ts';
import { quantile } from '../../../lib/quantile.ts';
import { compileModule, runCode } from '../../../runners/host/functions/sandbox.ts';

const runCount = 100;
const moduleOf = (body: string): Buffer =>
  Buffer.from(`(module (memory (export "memory") 1) (func (export "_start") ${body}))`);

/** Medians from the runner's call until it has the result, and the sandbox's peak memory. */
export async function measureFunctionStart(): Promise<Readonly<Record<string, number>>> {
  const folder = await mkdtemp(join(tmpdir(), 'function-'));
  const code = join(folder, 'code');
  const definition = functionDefinition.parse({ name: 'bench', fuel: 1e13, timeoutMs: 1_000 });
  try {
    await writeFile(code, await compileModule('bench', moduleOf('')));
    const [starts, processes]: [number[], number[]] = [[], []];
    for (let run = 0; run < runCount; run += 1) {
      const { durationMs, exitCode, problem } = await runCode(code, definition, '');
      if (exitCode !== 0) throw new Error(`the function failed: ${problem}`);
      starts.push(durationMs);
      const startedMs = performance.now();
      await promisify(execFile)('/bin/true');
      processes.push(performance.now() - startedMs);
    }
    // A module that loops stays long enough for its process to be inspected.
    await writeFile(code, await compileModule('bench', moduleOf('(loop (br 0))')));
    const looping = runCode(code, definition, '');
    await sleep(definition.timeoutMs / 2);
    const { stdout: child } =
      await promisify(execFile)('pgrep', ['-P', String(process.pid), '-f', 'function run']);
    const status = await readFile(`/proc/${child.trim()}/status`, 'utf8');
    await looping;
    const median = (values: number[]): number => Math.round(quantile(values, 0.5) * 10) / 10;
    return {
      functionColdStartMs: median(starts), emptyProcessMs: median(processes),
      functionMemoryBytes: Number(/^VmHWM:\s+(\d+)/m.exec(status)?.[1]) * 1024,
    };
  } finally {
    await rm(folder, { recursive: true });
  }
}
