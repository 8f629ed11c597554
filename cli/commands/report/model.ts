/** `novacron model …`: the models that forecast bandwidth. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import type { ResultOf } from '../../../client/definition.ts';
import { failureOfError } from '../../../client/failure-of-error.ts';
import type { StoredModel, TrainOptions } from '../../../client/forecast/models.ts';
import { listModels } from '../../../client/operations/reports.ts';
import { listOf, type Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { interruptSignal } from '../../interruption.ts';
import { unaudited } from '../../offer.ts';
import { printable, table, type CommandResult } from '../../output.ts';

const score = (value: number | null): string => value?.toFixed(3) ?? '-';

function cardResult(model: StoredModel): CommandResult {
  const { name, architecture, trainedAt, seed, steps, data, heldOut, file } = model;
  return { exitCode: exitCodes.ok, fields: { model }, lines: [
    `${name}: ${architecture}`, `  file     ${file}`,
    `  trained  ${trainedAt}, ${steps} steps, seed ${seed}`,
    `  data     ${data.source}: ${data.traceCount} traces, ${data.sampleCount} samples`,
    'Accuracy on the last fifth of each trace, which training did not see:',
    ...table(['AHEAD', 'FORECASTS', 'MODEL', 'BEST BASELINE', 'IN SHADOW', 'COVERAGE'],
      heldOut.map((one) => [`${one.horizonS} s`, String(one.forecastCount),
        ...[one.modelAccuracy, one.bestBaselineAccuracy, one.accuracy, one.coverage80].map(score),
      ])),
  ] };
}

async function list(context: Context): Promise<CommandResult> {
  const { models: running, notes: problems } = await listModels.run(context, {})
    .catch((error: unknown): ResultOf<typeof listModels> =>
      ({ models: [], notes: [`The hosts were not asked: ${failureOfError(error).detail}`] }));
  const local = context.client.models.names();
  const rows = [...new Set([...local, ...running.map(({ name }) => name)])].map((name) => ({
    name, isLocal: local.includes(name),
    hosts: running.flatMap((one) => (one.name === name && one.problem === null ? one.host : [])),
  }));
  const notes = [...problems, ...running.filter(({ problem }) => problem !== null).map((one) =>
    `${one.host} does not run ${one.name}, and falls back to EWMA: ${one.problem}`)];
  return { exitCode: exitCodes.ok, fields: { models: rows, notes }, lines: [
    ...table(['NAME', 'ON THIS MACHINE', 'IN SHADOW ON'], rows.map(({ name, isLocal, hosts }) =>
      [name, isLocal ? 'yes' : 'no', hosts.join(', ') || '-'])),
    ...notes,
  ] };
}

async function train(
  { client, world }: Context, name: string, options: TrainOptions,
): Promise<CommandResult> {
  const signal = interruptSignal(world);
  try {
    return cardResult(await client.models.train(name, {
      ...options, traces: options.traces && resolve(world.workingDirectory, options.traces),
      signal, onProgress: (line) => world.stderr.write(`${printable(line)}\n`),
    }));
  } catch (error) {
    if (!signal.aborted) throw error;
    return { exitCode: exitCodes.cancelled, fields: {}, lines: ['cancelled; no model was saved'] };
  }
}

async function promote({ client }: Context, name: string, only?: string[]): Promise<CommandResult> {
  const { answers, problems } = await client.models.promote(name, only);
  const hosts = answers.map(({ host }) => host);
  return {
    exitCode: problems.length === 0 ? exitCodes.ok : exitCodes.moveFailed,
    fields: { name, hosts, problems }, lines: [...problems, ...(hosts.length === 0 ? [] : [
      `${name} runs in shadow on ${hosts.join(', ')}, and takes over the paths where it is better`,
    ])],
  };
}

export function addModelCommands(program: Command, context: Context): void {
  const { act, client } = context;
  const group = program.command('model').description('manage the models that forecast bandwidth');
  context.offerWith(listModels, () => list(context));
  act(unaudited(group.command('show <name>'))
    .description("print a model's card: its data and accuracy"),
    async (name: string) => cardResult(client.models.show(name)));
  act(group.command('train <name>').description("train a model on the cluster's own history")
    .option('--traces <folder>', 'train on these "seconds Mbit/s" files instead')
    .option('--size <size>', 'datacenter, or the larger internet; default: datacenter')
    .option('--steps <n>', 'training steps; default: 500')
    .option('--seed <n>', 'the same seed and data give the same model; default: 1')
    .option('--python <program>', 'a Python that has torch and onnx'),
  (name: string, options: TrainOptions) => train(context, name, options));
  act(group.command('promote <name>')
    .description('run a model in shadow on the hosts, in place of the one promoted before')
    .option('--host <hosts>', 'hosts, separated by commas; default: all', listOf),
  (name: string, { host }: { host?: string[] }) => promote(context, name, host));
}
