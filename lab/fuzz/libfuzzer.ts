/** Builds the targets of native/fuzz with coverage, and gives one of them a turn in libFuzzer. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { cacheDirectory, installationRoot } from '../../lib/installation.ts';
import { runCommand } from '../command.ts';
import { totalCpuSecondsOf } from '../processes.ts';
import { buildExample } from '../rust-example.ts';
import { readOutput } from './results.ts';
import type { Fuzzer, Turn, TurnResult } from './results.ts';

const corpus = join(cacheDirectory, 'fuzz/corpus');
/** Inputs that crashed are kept here. */
export const crashesFolder = join(cacheDirectory, 'fuzz/crashes');

/** An input has room for two TLS records; a minute for one is a hang, a GiB a bomb. */
const limits = ['-max_len=32768', '-timeout=60', '-rss_limit_mb=1024'];
/** The end of the output holds the figures, and the crash. */
const keptCharactersMax = 100_000;

/** Builds the program and writes the seeds. Failure: internal, with cargo's last words. */
export async function rustFuzzer(): Promise<Fuzzer> {
  const program = await buildExample(
    'libfuzzer', ['--workspace', '--features', 'novacron-fuzz/libfuzzer'], {
      environment: { RUSTC_WORKSPACE_WRAPPER: join(installationRoot, 'native/fuzz/instrument.sh') },
    });
  mkdirSync(crashesFolder, { recursive: true });
  const names = await runCommand([program], { environment: { NOVACRON_FUZZ_SEEDS: corpus } });
  return { targets: names.trim().split('\n'), turn: (turn) => fuzzTurn(program, turn) };
}

/** Fuzzes until the turn's CPU time is used, however long a busy machine takes for that. */
async function fuzzTurn(
  program: string, { target, seed, cpuSecondsMax, signal }: Turn,
): Promise<TurnResult> {
  const child = spawn(program, [
    ...limits, `-seed=${seed}`, '-print_final_stats=1',
    `-artifact_prefix=${crashesFolder}/${target}-`, join(corpus, target),
  ], {
    env: { ...process.env, NOVACRON_FUZZ_TARGET: target }, stdio: ['ignore', 'ignore', 'pipe'],
    signal,
  });
  let [output, cpuSeconds] = ['', 0];
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    output = (output + text).slice(-keptCharactersMax);
  });
  const looking = setInterval(() => {
    cpuSeconds = totalCpuSecondsOf(child.pid ?? 0) ?? cpuSeconds;
    // libFuzzer ends after the input at hand.
    if (cpuSeconds >= cpuSecondsMax && !child.killed) child.kill('SIGUSR1');
  }, 250);
  await once(child, 'close').finally(() => clearInterval(looking));
  return { target, seed, cpuSeconds, ...readOutput(output, child.exitCode) };
}
