/** Bandwidth models: the shipped one, those trained on this machine, and where they run. */
import { createHash } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import {
  baselineName, modelCard, modelName, shippedModelName,
} from '../../contracts/forecast/forecast.ts';
import type { ModelCard } from '../../contracts/forecast/forecast.ts';
import type { HistoryAnswers } from '../../contracts/forecast/history.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { publicFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { readTraces, type Trace } from '../../lib/forecast/trace.ts';
import { architectures, trainModel, type Training } from '../../lib/forecast/training.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import { shippedModelPath } from '../../lib/onnx/model.ts';
import type { ClientContext } from '../context.ts';
import { findHost } from '../hosts.ts';
import { invalid, readChoice, readCount } from '../parse.ts';
import { listHosts, onHosts, readHistory, type HostAnswers } from './host-history.ts';
import { modelsFolder } from './models-folder.ts';

/** Named like the flags of `novacron model train`. */
export interface TrainOptions extends Pick<Training, 'python' | 'onProgress' | 'signal'> {
  /** A folder of traces, instead of the cluster's history. */
  readonly traces?: string | undefined;
  readonly size?: string | undefined;
  readonly seed?: number | string | undefined;
  readonly steps?: number | string | undefined;
}

export type StoredModel = ModelCard & { readonly file: string };

export interface Models {
  /** The names of the models on this machine. */
  names(): string[];
  show(name: string): StoredModel;
  /** The models that each host runs in shadow. */
  inShadow(): Promise<HostAnswers<HistoryAnswers['models']>>;
  train(name: string, options?: TrainOptions): Promise<StoredModel>;
  /** Replaces the hosts' own model. The shipped model's name removes it. Default: all hosts. */
  promote(name: string, hosts?: readonly string[]): Promise<HostAnswers<void>>;
}

/** A model travels in one Temporal payload, and the host stores it as base64 in 1 MiB. */
const promotedBytesMax = 750_000;

async function clusterTraces(
  context: ClientContext, say: (line: string) => void,
): Promise<Trace[]> {
  const hosts = await listHosts(context);
  const { answers, problems } = await readHistory(context, { kind: 'paths' }, hosts);
  problems.forEach(say);
  const traces: Trace[] = [];
  for (const { host, answer } of answers) {
    say(`reading ${answer.length} paths from ${host}`);
    for (const { path } of answer) {
      const read = await readHistory(context, { kind: 'samples', path }, [findHost(host, hosts)]);
      read.problems.forEach(say);
      traces.push(...read.answers.map((one) => one.answer));
    }
  }
  return traces;
}

async function train(
  context: ClientContext, name: string, options: TrainOptions,
): ReturnType<typeof trainModel> {
  const { traces: folder, size = 'datacenter', seed = 1, steps = 500, ...rest } = options;
  const { optionName } = context;
  const settings = {
    size: readChoice({ text: size, option: optionName('size'),
      choices: Object.keys(architectures) as Training['size'][] }),
    seed: readCount({ text: String(seed), option: optionName('seed'), min: 0, max: 2 ** 31 }),
    steps: readCount({ text: String(steps), option: optionName('steps'), min: 1, max: 1e6 }),
  };
  const say = (line: string): void => options.onProgress?.(line);
  const { traces, skipped } = folder === undefined
    ? { traces: await clusterTraces(context, say), skipped: [] } : readTraces(folder);
  for (const reason of skipped) say(`skipped ${reason}`);
  const source = folder === undefined ? "the cluster's history" : basename(folder);
  return trainModel({ ...rest, ...settings, name, traces, source });
}

export function modelsOf(context: ClientContext): Models {
  const folder = (): string => modelsFolder(context.world.environment);
  const fileOf = (name: string, ending: string): string => {
    const file = `${checkInput({ schema: modelName, value: name, source: 'the name' })}.${ending}`;
    return name === shippedModelName ? shippedModelPath(file) : join(folder(), file);
  };
  const show = (name: string): StoredModel => {
    const path = fileOf(name, 'json');
    if (!existsSync(path)) throw new CodedError('model/unknown', `${name} in ${folder()}`);
    return { ...readConfigFile({ path, schema: modelCard }), file: fileOf(name, 'onnx') };
  };
  const read = async (name: string): Promise<string> => {
    const { file, sha256 } = show(name);
    const onnx = await readFile(file).catch(() => Buffer.alloc(0));
    if (createHash('sha256').update(onnx).digest('hex') !== sha256) {
      throw new CodedError('model/invalid', `${file} is missing or does not match its card`);
    }
    if (onnx.length <= promotedBytesMax) return onnx.toString('base64');
    throw invalid(name, 'hosts take only models of the size datacenter');
  };
  return {
    show,
    names: () => [shippedModelName, ...(existsSync(folder()) ? readdirSync(folder()) : [])
      .filter((file) => file.endsWith('.json')).map((file) => basename(file, '.json')).sort()],
    inShadow: () => readHistory(context, { kind: 'models' }),
    train: async (name, options = {}) => {
      const [path, mode] = [fileOf(name, 'json'), publicFileMode];
      if (name === baselineName || name === shippedModelName || existsSync(path)) {
        throw invalid(name, 'a model of that name exists; choose another name');
      }
      const { onnx, card } = await train(context, name, options);
      await writeFileAtomically({ path: fileOf(name, 'onnx'), data: onnx, mode });
      await writeFileAtomically({ path, data: `${JSON.stringify(card, null, 2)}\n`, mode });
      return show(name);
    },
    promote: async (name, names) => {
      const model = name === shippedModelName ? null : { name, base64: await read(name) };
      const hosts = await listHosts(context);
      return onHosts(
        context, names?.map((host) => findHost(host, hosts)) ?? hosts, 'promoteModel', { model });
    },
  };
}
