/** Runs the training script on most of each trace, and scores the model on the rest. */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { CodedError } from '../../contracts/failures.ts';
import { horizonsS } from '../../contracts/forecast/forecast.ts';
import type { ModelCard } from '../../contracts/forecast/forecast.ts';
import { cacheDirectory, installationRoot } from '../installation.ts';
import { evaluate } from './evaluation.ts';
import { modelSamplesMin, stepsOf } from './forecaster.ts';
import { openRateModel } from './rate-model.ts';
import type { Trace } from './trace.ts';

export const architectures = {
  datacenter: 'LSTM, 30 time steps, 128 and 64 units',
  internet: 'LSTM, 60 time steps, 256 and 128 units',
} as const;

const trainedShare = 0.8;
/** Twenty minutes of transfers. */
const sampleCountMin = 600;
const runLengthMin = modelSamplesMin + stepsOf(Math.max(...horizonsS));
const environment = join(cacheDirectory, 'training');

export interface Training {
  readonly name: string;
  readonly traces: readonly Trace[];
  /** Where the traces are from, for the card. */
  readonly source: string;
  readonly size: keyof typeof architectures;
  readonly seed: number;
  readonly steps: number;
  /** A Python with torch and onnx. Default: the environment in the cache, else python3. */
  readonly python?: string | undefined;
  readonly onProgress?: ((line: string) => void) | undefined;
  readonly signal?: AbortSignal | undefined;
}

function runsOf(trace: Trace): number[][] {
  const runs: number[][] = [[]];
  for (const rate of trace) {
    if (Number.isNaN(rate)) runs.push([]);
    else runs.at(-1)!.push(rate);
  }
  return runs.filter(({ length }) => length >= runLengthMin);
}

async function runScript(training: Training, files: readonly string[]): Promise<void> {
  const { size, seed, steps, onProgress, signal } = training;
  const own = join(environment, 'bin/python');
  const { python = existsSync(own) ? own : 'python3' } = training;
  const child = spawn(python, [
    '-B', join(installationRoot, 'training/bandwidth.py'), ...files,
    `--size=${size}`, `--seed=${seed}`, `--steps=${steps}`,
  ], { signal, env: { ...process.env, ORT_DISABLE_TELEMETRY: '1' } });
  let lastError = '';
  createInterface(child.stdout).on('line', (line) => onProgress?.(line));
  createInterface(child.stderr).on('line', (line) => { lastError = line; });
  const [code] = await once(child, 'close').catch((error: Error) => {
    signal?.throwIfAborted();
    lastError = error.message;
    return [1];
  });
  if (code === 0) return;
  const install = `; install PyTorch with \`micromamba create --prefix ${environment} --file ${
    join(installationRoot, 'training/environment.yml')}\``;
  throw new CodedError('model/training',
    `${python}: ${lastError}${/ModuleNotFound|ENOENT/.test(lastError) ? install : ''}`);
}

/** Failures: model/training, model/runtime-missing. */
export async function trainModel(training: Training): Promise<{ onnx: Buffer; card: ModelCard }> {
  const { name, traces, source, size, seed, steps } = training;
  const cutOf = ({ length }: Trace): number => Math.floor(length * trainedShare);
  const runs = traces.flatMap((trace) => runsOf(trace.slice(0, cutOf(trace))));
  const sampleCount = runs.reduce((sum, { length }) => sum + length, 0);
  if (sampleCount < sampleCountMin * trainedShare) {
    throw new CodedError('model/training', `${source}: too little history (${sampleCount} usable `
      + 'samples); training needs 20 minutes of transfers, and 100 s from each path that counts');
  }
  const folder = await mkdtemp(join(tmpdir(), 'novacron-training-'));
  try {
    const [input, output] = [join(folder, 'runs.json'), join(folder, 'model.onnx')];
    await writeFile(input, JSON.stringify(runs));
    await runScript(training, [input, output]);
    const onnx = await readFile(output);
    const model = await openRateModel(onnx);
    const { horizons } = await evaluate({
      traces: traces.map((trace) => trace.slice(cutOf(trace))), model, forecastsMax: 5_000,
    }).finally(() => model.close());
    return { onnx, card: {
      name, architecture: architectures[size], trainedAt: new Date().toISOString(), seed, steps,
      data: { source, traceCount: traces.length, sampleCount }, heldOut: [...horizons],
      sha256: createHash('sha256').update(onnx).digest('hex'),
    } };
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
