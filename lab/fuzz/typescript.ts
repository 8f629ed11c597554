/** Gives a target of test/fuzz a turn, in a process that the kernel limits in time and memory. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { installationRoot } from '../../lib/installation.ts';
import { runCommand } from '../command.ts';
import { crashesFolder } from './libfuzzer.ts';
import { readTypeScriptOutput, type Fuzzer } from './results.ts';

const program = join(installationRoot, 'test/fuzz/fuzzer.ts');
/** A turn that takes this much more CPU time than it was given hangs. */
const overtimeSecondsMax = 60;

/** Arguments of `prlimit` that start Node with 1 GiB of memory, half of it for the heap. */
export const cappedNode = (cpuSeconds: number): string[] => [
  `--data=${2 ** 30}`, `--cpu=${Math.ceil(cpuSeconds)}:`, '--core=0',
  process.execPath, '--max-old-space-size=512',
];

const turn: Fuzzer['turn'] = async ({ target, seed, cpuSecondsMax, signal }) => {
  const scratch = mkdtempSync(join(tmpdir(), 'novacron-fuzz-'));
  mkdirSync(crashesFolder, { recursive: true });
  const child = spawn('prlimit', [
    ...cappedNode(cpuSecondsMax + overtimeSecondsMax), program, target,
    join(crashesFolder, `${target}-${seed}`), String(seed), String(cpuSecondsMax),
  ], { env: { ...process.env, TMPDIR: scratch }, stdio: ['ignore', 'pipe', 'pipe'], signal });
  const [stdout, stderr] =
    await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
      .finally(() => rmSync(scratch, { recursive: true, force: true }));
  return {
    target, seed, ...readTypeScriptOutput(stdout, stderr, child.exitCode ?? child.signalCode) };
};

export const typeScriptFuzzer = async (): Promise<Fuzzer> =>
  ({ targets: (await runCommand([process.execPath, program])).trim().split('\n'), turn });
