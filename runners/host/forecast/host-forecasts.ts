/**
 * The histories of one host, kept in `history` below its state folder, and the forecasts made from
 * them. They are advice: a damaged or unwritable file is logged, and nothing else fails with it.
 */
import { mkdir, readdir, rm, statfs } from 'node:fs/promises';
import { availableParallelism, loadavg } from 'node:os';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { z } from 'zod';
import { forecastRecord } from '../../../contracts/forecast/forecast.ts';
import type { ForecastRecord, TimeRange } from '../../../contracts/forecast/forecast.ts';
import { historyLimits } from '../../../contracts/forecast/history.ts';
import type {
  ForecastActivities, HistoryAnswers, HistoryQuery, PathSummary, WindowQuestion,
} from '../../../contracts/forecast/history.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { SessionOutcome } from '../../../contracts/migration.ts';
import { neededDiskBytes } from '../../../contracts/runner.ts';
import { readChecked, writeDurably } from '../../hypervisor/durable-file.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import { SeriesStore } from '../usage/series-store.ts';
import { MigrationForecast, type FollowedMigration } from './migration-forecast.ts';
import { PathHistory, storedPath } from './path-history.ts';
import { RpoForecast, type StoredPoint } from './rpo-forecast.ts';
import { ShadowModels } from './shadow-models.ts';
import { UsageHistory } from './usage-history.ts';

const sampleEveryMs = 60_000;

export interface ForecastOptions {
  readonly stateDir: string;
  readonly hypervisor: Pick<Hypervisor, 'living' | 'spec' | 'inspect'>;
  /** The flag `prediction`. Off: no model runs, and no forecast delays anything. */
  readonly isOn: () => boolean;
  readonly log: Pick<Logger, 'warn'>;
}

export class HostForecasts {
  readonly series: SeriesStore;
  readonly #options: ForecastOptions;
  readonly #directory: string;
  readonly #models: ShadowModels;
  readonly #usage: UsageHistory;
  readonly #paths = new Map<string, PathHistory>();
  readonly #rpos = new Map<VmName, RpoForecast>();
  #records: ForecastRecord[] = [];
  #savedRecords = '[]';
  #timer: NodeJS.Timeout | undefined;

  readonly #warn = (error: unknown): undefined => {
    this.#options.log.warn({ error: String(error) }, 'a part of the history is left out');
  };

  constructor(options: ForecastOptions) {
    this.#options = options;
    this.#directory = join(options.stateDir, 'history');
    this.#models = new ShadowModels({ ...options, path: join(this.#directory, 'model.json') });
    this.#usage = new UsageHistory(join(this.#directory, 'usage'), this.#warn);
    this.series = new SeriesStore(join(this.#directory, 'graphs.sqlite'));
  }

  async start(): Promise<void> {
    await this.#load().then(() => this.#sample()).catch(this.#warn);
    this.#timer = setInterval(() => void this.#save(), sampleEveryMs).unref();
  }

  async close(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all([this.#save(), this.series.close()]);
  }

  async #load(): Promise<void> {
    const [paths, usage] = [join(this.#directory, 'paths'), join(this.#directory, 'usage')];
    for (const folder of [paths, usage]) await mkdir(folder, { recursive: true, mode: 0o700 });
    for (const file of (await readdir(paths)).filter((name) => name.endsWith('.json'))) {
      const stored = await readChecked(join(paths, file), storedPath).catch(this.#warn);
      if (stored) this.#paths.set(stored.path, new PathHistory(stored, this.#models));
    }
    this.#records = await readChecked(join(this.#directory, 'forecasts.json'),
      z.array(forecastRecord)).catch(this.#warn) ?? [];
  }

  #fileOf(path: string): string {
    return join(this.#directory, 'paths', `${encodeURIComponent(path)}.json`);
  }

  async #save(): Promise<void> {
    try {
      await this.#sample();
      await this.#usage.save(Date.now());
      for (const history of [...this.#paths.values()]) {
        const { name: path, lastAtMs, samples, addedCount } = history;
        if (addedCount === history.savedCount) continue;
        await writeDurably(this.#fileOf(path), JSON.stringify({ path, lastAtMs, samples }));
        history.savedCount = addedCount;
      }
      const records = JSON.stringify(this.#records);
      if (records === this.#savedRecords) return;
      await writeDurably(join(this.#directory, 'forecasts.json'), records);
      this.#savedRecords = records;
    } catch (error) {
      this.#warn(error);
    }
  }

  async #sample(): Promise<{ diskBytes: number; diskUsedBytes: number }> {
    const { hypervisor, stateDir } = this.#options;
    const { blocks, bfree, bavail, bsize } = await statfs(stateDir);
    const diskUsedBytes = (blocks - bfree) * bsize;
    // A VM may be deleted between the two calls.
    const specs = await Promise.all((await hypervisor.living()).map((vm) =>
      hypervisor.spec(vm).then((spec) => [{ ...spec, vm }], () => [])));
    await this.#usage.add({
      atMs: Date.now(), vms: specs.flat(), diskUsedBytes,
      load: (loadavg()[0] ?? 0) / availableParallelism(),
    });
    return { diskBytes: diskUsedBytes + bavail * bsize, diskUsedBytes };
  }

  path(name: string): PathHistory {
    const history = this.#paths.get(name)
      ?? new PathHistory({ path: name, lastAtMs: Date.now(), samples: [] }, this.#models);
    this.#paths.set(name, history);
    if (this.#paths.size > historyLimits.pathCount) {
      const oldest = [...this.#paths.values()].reduce((a, b) => (b.lastAtMs < a.lastAtMs ? b : a));
      this.#paths.delete(oldest.name);
      rm(this.#fileOf(oldest.name), { force: true }).catch(this.#warn);
    }
    return history;
  }

  paths(): PathSummary[] {
    return [...this.#paths.values()].filter(({ samples }) => samples.length > 0)
      .map((history) => history.summary());
  }

  async anomalies(paths = this.paths()): Promise<HistoryAnswers['anomalies']> {
    return [
      ...(await this.#usage.anomalies(Date.now())).map((anomaly) => ({ ...anomaly, path: null })),
      ...paths.flatMap(({ path, anomaly }) => (anomaly ? { ...anomaly, path } : [])),
    ];
  }

  #recorder(vm: VmName, path: string) {
    return (fields: Omit<ForecastRecord, 'atMs' | 'vm' | 'path'>): ForecastRecord => {
      const record = { atMs: Date.now(), vm, path, ...fields };
      if (this.#records.push(record) > historyLimits.recordCount) this.#records.shift();
      return record;
    };
  }

  follow(vm: VmName, target: string, migration: FollowedMigration): MigrationForecast {
    return new MigrationForecast({
      ...migration, path: this.path(target), isOn: this.#options.isOn,
      record: this.#recorder(vm, target), onError: this.#warn,
    });
  }

  migrated(vm: VmName, outcome: SessionOutcome): void {
    if (outcome.kind !== 'handed-over') return;
    const { bytesOnWire, totalMs } = outcome.figures;
    const asked = this.#records.findLast((one) => one.vm === vm && one.decision === 'window');
    if (asked !== undefined) asked.actualMs ??= totalMs;
    this.#rpos.delete(vm);
    this.#usage.sent(vm, bytesOnWire, Date.now()).catch(this.#warn);
  }

  pointStored(vm: VmName, repository: string, point: StoredPoint): void {
    const [rpo, path] = [this.#rpos.get(vm) ?? new RpoForecast(), `repository/${repository}`];
    this.#rpos.set(vm, rpo);
    rpo.stored(point, this.path(path), this.#recorder(vm, path)).catch(this.#warn);
    this.#usage.sent(vm, point.uploadedBytes, Date.now()).catch(this.#warn);
  }

  rpoRisk(vm: VmName): TimeRange | null {
    return this.#rpos.get(vm)?.risk ?? null;
  }

  forget(vm: VmName): void {
    this.#rpos.delete(vm);
  }

  /** It assumes that all memory and allocated blocks are sent once, uncompressed. */
  async #forecastWindow(question: WindowQuestion): Promise<TimeRange | null> {
    const { vm, target, bytesPerSecondMax, leftMs, lengthMs } = question;
    const path = this.path(target);
    const forecast = this.#options.isOn() ? path.forecast(leftMs) : null;
    if (forecast === null) return null;
    const running = await this.#options.hypervisor.inspect(vm);
    const msAt = (rate: number): number => (running.memoryBytes + neededDiskBytes(running)) * 1e3
      / Math.min(rate / (path.senders.size + 1), bytesPerSecondMax || Infinity);
    const range = { lowMs: msAt(forecast.p90), highMs: msAt(forecast.p10) };
    // One that needs most of a window might not fit the next one either.
    const waits = range.highMs > leftMs && range.highMs <= lengthMs / 2;
    this.#recorder(vm, target)({
      ...range, decision: 'window', by: forecast.by, limitMs: leftMs, actualMs: null,
      action: waits ? 'deferred' : 'started',
    });
    return waits ? range : null;
  }

  async #read(query: HistoryQuery): Promise<HistoryAnswers[keyof HistoryAnswers]> {
    switch (query.kind) {
      case 'paths': return this.paths();
      case 'models': return this.#models.list();
      case 'records': return this.#records;
      case 'anomalies': return this.anomalies();
      case 'samples': return this.#paths.get(query.path)?.samples ?? [];
      case 'series': return this.series.read(query, Date.now());
      case 'peaks': return this.series.peaks(Date.now());
      default: {
        const disk = await this.#sample();
        const { hours, vms } = await this.#usage.since(query.days, Date.now());
        return query.kind === 'vms' ? vms : { hours, ...disk };
      }
    }
  }

  activities(): ForecastActivities {
    return {
      readHistory: (query) => this.#read(query),
      forecastWindow: (question) => this.#forecastWindow(question),
      installModel: async ({ model }) => {
        await this.#models.install(model);
        if (model === null) return;
        for (const { forecaster } of this.#paths.values()) forecaster.forget(model.name);
      },
    };
  }
}
