/** What this host and its VMs have used: hourly means and each VM's totals, in one file a day. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import {
  dayMs, historyLimits, hourMs, usageHour, vmUsage,
} from '../../../contracts/forecast/history.ts';
import type { Anomaly, UsageHour, VmUsage } from '../../../contracts/forecast/history.ts';
import { gib } from '../../../contracts/units.ts';
import { anomalyOf } from '../../../lib/forecast/anomaly.ts';
import { readChecked, writeDurably } from '../../hypervisor/durable-file.ts';

const storedDay = z.object({ hours: z.array(usageHour), vms: z.array(vmUsage) });
type Day = z.infer<typeof storedDay>;

/** A longer time between samples is a suspended host or a changed clock. */
const sampleGapMsMax = 300_000;
/** Hours are compared with two weeks, which include every daily and weekly peak. */
const anomalyDays = 14;

export interface UsageSample extends Pick<UsageHour, 'atMs' | 'diskUsedBytes' | 'load'> {
  readonly vms: readonly { vm: string; vcpuCount: number; memoryBytes: number }[];
}

const fileOf = (atMs: number): string => `${new Date(atMs).toISOString().slice(0, 10)}.json`;

function addUsage(totals: VmUsage[], more: Partial<VmUsage> & { vm: string }): void {
  const own = totals.find(({ vm }) => vm === more.vm)
    ?? { vm: more.vm, hours: 0, vcpuHours: 0, memoryGibHours: 0, sentBytes: 0 };
  if (!totals.includes(own)) totals.push(own);
  for (const key of ['hours', 'vcpuHours', 'memoryGibHours', 'sentBytes'] as const) {
    own[key] += more[key] ?? 0;
  }
}

export class UsageHistory {
  readonly #directory: string;
  readonly #onDamage: (error: unknown) => undefined;
  #today: { readonly file: string; readonly day: Promise<Day> } | null = null;
  #sampledAtMs: number | null = null;

  constructor(directory: string, onDamage: (error: unknown) => undefined) {
    [this.#directory, this.#onDamage] = [directory, onDamage];
  }

  async #read(file: string): Promise<Day> {
    return await readChecked(join(this.#directory, file), storedDay).catch(this.#onDamage)
      ?? { hours: [], vms: [] };
  }

  #dayOf(atMs: number): Promise<Day> {
    const file = fileOf(atMs);
    if (this.#today?.file !== file) {
      const day = this.save(atMs).catch(this.#onDamage).then(() => this.#read(file));
      this.#today = { file, day };
    }
    return this.#today.day;
  }

  /** Counts the time since the last sample as spent in this state. */
  async add({ atMs, vms, ...measures }: UsageSample): Promise<void> {
    const ms = Math.min(sampleGapMsMax, atMs - (this.#sampledAtMs ?? atMs));
    this.#sampledAtMs = atMs;
    if (ms <= 0) return;
    const day = await this.#dayOf(atMs);
    const now = { ...measures, memoryBytes: vms.reduce((sum, vm) => sum + vm.memoryBytes, 0) };
    const hourAtMs = atMs - atMs % hourMs;
    const hour = day.hours.find((one) => one.atMs === hourAtMs)
      ?? { atMs: hourAtMs, observedMs: 0, ...now };
    if (hour.observedMs === 0) day.hours.push(hour);
    hour.observedMs += ms;
    for (const key of ['memoryBytes', 'diskUsedBytes', 'load'] as const) {
      hour[key] += (now[key] - hour[key]) * ms / hour.observedMs;
    }
    const hours = ms / hourMs;
    for (const { vm, vcpuCount, memoryBytes } of vms) {
      addUsage(day.vms,
        { vm, hours, vcpuHours: hours * vcpuCount, memoryGibHours: hours * memoryBytes / gib });
    }
  }

  async sent(vm: string, sentBytes: number, atMs: number): Promise<void> {
    addUsage((await this.#dayOf(atMs)).vms, { vm, sentBytes });
  }

  /** Writes the current day, and deletes days beyond the limit. */
  async save(nowMs: number): Promise<void> {
    const today = this.#today;
    if (today === null) return;
    await writeDurably(join(this.#directory, today.file), JSON.stringify(await today.day));
    const oldest = fileOf(nowMs - historyLimits.usageDays * dayMs);
    for (const file of await readdir(this.#directory)) {
      if (file < oldest) await rm(join(this.#directory, file), { force: true });
    }
  }

  /** The last `dayCount` UTC days, today included. */
  async since(dayCount: number, nowMs: number): Promise<Day> {
    const all: Day = { hours: [], vms: [] };
    for (let age = Math.min(dayCount, historyLimits.usageDays) - 1; age >= 0; age -= 1) {
      const file = fileOf(nowMs - age * dayMs);
      const { hours, vms } =
        await (this.#today?.file === file ? this.#today.day : this.#read(file));
      all.hours.push(...hours);
      for (const usage of vms) addUsage(all.vms, usage);
    }
    return all;
  }

  /** Judges the latest hour of which at least ten minutes were observed. */
  async anomalies(nowMs: number): Promise<Anomaly[]> {
    const hours = (await this.since(anomalyDays, nowMs)).hours
      .filter(({ observedMs }) => observedMs >= hourMs / 6);
    return [
      anomalyOf('load', hours.map(({ load }) => load), 0.25),
      anomalyOf('memory', hours.map(({ memoryBytes }) => memoryBytes), gib),
    ].filter((anomaly) => anomaly !== null);
  }
}
