/** The models that run in shadow on this host: the shipped one, and the cluster's own. */
import { rm } from 'node:fs/promises';
import type { Logger } from 'pino';
import { z } from 'zod';
import { codedErrorOf } from '../../../contracts/foreign-errors.ts';
import { modelName, shippedModelName } from '../../../contracts/forecast/forecast.ts';
import type { Quantiles } from '../../../contracts/forecast/forecast.ts';
import type { HistoryAnswers, PromotedModel } from '../../../contracts/forecast/history.ts';
import type { ModelOutputs } from '../../../lib/forecast/forecaster.ts';
import { openRateModel, shippedRateModel } from '../../../lib/forecast/rate-model.ts';
import type { RateModel } from '../../../lib/forecast/rate-model.ts';
import { readChecked, writeDurably } from '../../hypervisor/durable-file.ts';

const promotedModel = z.object({ name: modelName, base64: z.base64() });
const switchedOff = 'the flag `prediction` is off';

interface Slot {
  readonly name: string;
  readonly model: RateModel | null;
  problem: string | null;
}

export interface ShadowOptions {
  /** The file of the promoted model. */
  readonly path: string;
  readonly isOn: () => boolean;
  readonly log: Pick<Logger, 'warn'>;
}

export class ShadowModels {
  readonly #options: ShadowOptions;
  #slots: Promise<Slot[]> | null = null;

  constructor(options: ShadowOptions) {
    this.#options = options;
  }

  /** Loads on first use: a host whose transfers are all short never needs ONNX Runtime. */
  #load(): Promise<Slot[]> {
    const open = (name: string, source: string | Uint8Array): Promise<Slot> => openRateModel(source)
      .then((model) => ({ name, model, problem: null }), (error) => this.#failed(name, error));
    const own = (): Promise<Slot[]> => readChecked(this.#options.path, promotedModel).then(
      async (found) => (found ? [await open(found.name, Buffer.from(found.base64, 'base64'))] : []),
      (error) => [this.#failed('promoted', error)]);
    return this.#slots ??=
      open(shippedModelName, shippedRateModel).then(async (shipped) => [shipped, ...await own()]);
  }

  #failed(name: string, error: unknown): Slot {
    const { code, detail } = codedErrorOf(error);
    this.#options.log.warn({ model: name, code, detail }, 'a model is off; forecasts use EWMA');
    return { name, model: null, problem: `${code}: ${detail}` };
  }

  /** Never fails: a model that does is left out until the runner restarts. */
  async predict(window: readonly number[]): Promise<ModelOutputs> {
    const outputs = new Map<string, Quantiles[]>();
    for (const slot of this.#options.isOn() ? await this.#load() : []) {
      if (slot.model === null || slot.problem !== null) continue;
      await slot.model.predict(window).then((quantiles) => outputs.set(slot.name, quantiles),
        (error) => { slot.problem = this.#failed(slot.name, error).problem; });
    }
    return outputs;
  }

  async list(): Promise<HistoryAnswers['models']> {
    return (await this.#load()).map(({ name, problem }) =>
      ({ name, problem: this.#options.isOn() ? problem : switchedOff }));
  }

  /** See ForecastActivities.installModel. */
  async install(promoted: PromotedModel): Promise<void> {
    const slots = await this.#load();
    const added = promoted === null ? [] : [{
      name: promotedModel.parse(promoted).name, problem: null,
      model: await openRateModel(Buffer.from(promoted.base64, 'base64')),
    }];
    if (promoted === null) await rm(this.#options.path, { force: true });
    else await writeDurably(this.#options.path, JSON.stringify(promoted));
    for (const { model } of slots.splice(1, 1, ...added)) await model?.close();
  }
}
