/**
 * Moves that something happens to in the middle of their copy: how long until they are over, and
 * what went over the link beyond what a move to which nothing happens sends, counted at the switch.
 * NOVACRON_RESUMES says how often each of them happens: medians need more than one.
 */
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import { faultSocketOf, imageDirectory, credentialsOf } from '../../lab/compose.ts';
import type { LabHost } from '../../lab/network/plan.ts';
import { armFaultPoint } from '../../client/fault-points-client.ts';
import type { ArmedPoint } from '../../client/fault-points-client.ts';
import { quantile } from '../../lib/quantile.ts';
import { completed, until } from './move-stage.ts';
import type { MoveStage, StageGuest } from './move-stage.ts';

/** A guest of these takes about 10 s. */
const bandwidthBytesPerSecond = 16_000_000;
const diskBytes = 48 * mib;
/** What frames, TLS and bursts add to the limit, counted at the switch over a second. */
const limitPartMax = 1.3;
/** Between two looks at the switch while nothing else is waited for. */
const countEveryMs = 250;
const repeatCount = Number(process.env['NOVACRON_RESUMES'] ?? 1);

/** The cases of a test, each as often as is asked for. */
export const repeated = <Case>(cases: readonly Case[]): readonly Case[] =>
  Array.from({ length: repeatCount }).flatMap(() => cases);

/** What one such move came to. */
export interface ResumedMove {
  /** From the end of what happened until the source sends again. */
  readonly goesOnMs: number;
  /** The same until the move was over. */
  readonly endedMs: number;
  /** Bytes beyond those of a plain move, by what a plain move sends. */
  readonly sentAgain: number;
  /** Most that left the source within a second, by the limit of the move. */
  readonly limitPart: number;
  /** A fresh one would have found something at the target. */
  readonly isSameAttempt: boolean;
}

/** One guest with memory and a disk in use, moved to and fro. */
export class ResumedMoves {
  readonly stage: MoveStage;
  readonly guest: StageGuest;
  #plainBytes = 0;
  readonly #results = new Map<string, ResumedMove[]>();

  private constructor(stage: MoveStage, guest: StageGuest) {
    this.stage = stage;
    this.guest = guest;
  }

  static async make(stage: MoveStage, octet: number): Promise<ResumedMoves> {
    const sourceImage = join(imageDirectory(stage.lab), 'in-use.raw');
    mkdirSync(imageDirectory(stage.lab), { recursive: true });
    writeFileSync(sourceImage, randomBytes(diskBytes));
    const guest = await stage.guest({
      name: 'resumed', octet, dataMib: 48,
      disk: { format: 'raw', sizeBytes: 64 * mib, sourceImage },
    });
    return new ResumedMoves(stage, guest);
  }

  /**
   * Moves it, with `happens` once so many bytes are over, or its source's runner is held between
   * Quiesced and Commit; `fault` is what people read of it.
   */
  async move(options: {
    readonly fault: string;
    readonly phase: 'disk' | 'memory' | 'hand-over';
    /** `release` lets a held runner go on, at the latest when it resolves. */
    readonly happens: (
      source: LabHost, target: LabHost, release: () => void) => Promise<void>;
  }): Promise<ResumedMove> {
    const { stage, guest } = this;
    if (this.#plainBytes === 0) {
      const [source, begun] = [await guest.host(), await this.#counters()];
      await guest.moveAndExpect({ policy: { bandwidthBytesPerSecond } });
      this.#plainBytes = await this.#sentSince(source, begun);
    }
    const before = await guest.begin();
    const [source, target] = [await guest.host(), await guest.otherHost()];
    const begun = await this.#counters();
    const held = options.phase === 'hand-over' ? await this.#arm(source) : null;
    const { migration, outcome } = await stage.move({
      vm: guest.vm, target: target.name, policy: { bandwidthBytesPerSecond } });
    const fastest = this.#fastest(source, outcome);
    const goal = (options.phase === 'disk' ? 0.6 : 1.6) * diskBytes;
    if (held !== null) await held.reached;
    else await until(`${migration} has sent ${goal}`, async () => {
      const { progress, outcome: ended } = (await stage.view(migration)).status;
      if (ended !== null) throw new Error(`it ended before: ${JSON.stringify(ended)}`);
      return progress?.phase === options.phase && await this.#sentSince(source, begun) > goal
        ? true : null;
    }, 60_000);
    const release = (): void => held?.release();
    await options.happens(source, target, release);
    release();
    const overMs = performance.now();
    const sentBefore = await this.#sentSince(source, begun);
    let isOver = false;
    void outcome.finally(() => { isOver = true; });
    await until('the source sends again', async () =>
      isOver || await this.#sentSince(source, begun) > sentBefore + mib || null, 60_000);
    const goesOnMs = performance.now() - overMs;
    const { figures } = await completed(outcome);
    const endedMs = performance.now() - overMs;
    const sent = await this.#sentSince(source, begun);
    await guest.expectAt(target, before, 1);
    const limitPart = await fastest / bandwidthBytesPerSecond;
    const result = {
      goesOnMs, endedMs, sentAgain: sent / this.#plainBytes - 1, limitPart,
      isSameAttempt: (figures.bytesHeld ?? 0) === 0,
    };
    console.info(told(options.fault, [result]));
    this.#results.set(options.fault, [...this.#results.get(options.fault) ?? [], result]);
    expect(limitPart, 'what left the source, by the limit').toBeLessThan(limitPartMax);
    return result;
  }

  #arm(source: LabHost): Promise<ArmedPoint> {
    const { lab } = this.stage;
    return armFaultPoint({
      socketPath: faultSocketOf(lab, `host-${source.name}`), point: 'source/quiesced/after',
      vm: this.guest.vm, ...credentialsOf(lab, { role: 'lab', name: 'faults' }),
    });
  }

  /** Median and worst of each fault that happened more than once. */
  summary(): string {
    return [...this.#results].filter(([, results]) => results.length > 1)
      .map(([fault, results]) => told(fault, results)).join('\n');
  }

  /** Most bytes that left a host within a second until the move was over. */
  async #fastest(host: LabHost, outcome: Promise<unknown>): Promise<number> {
    let isOver = false;
    void outcome.finally(() => { isOver = true; }).catch(() => undefined);
    const begun = await this.#counters();
    const counts = [{ atMs: performance.now(), bytes: 0 }];
    let most = 0;
    while (!isOver) {
      await sleep(countEveryMs);
      const now = { bytes: await this.#sentSince(host, begun), atMs: performance.now() };
      const past = counts.findLast(({ atMs }) => now.atMs - atMs >= 1_000);
      if (past !== undefined) {
        most = Math.max(most, (now.bytes - past.bytes) / (now.atMs - past.atMs) * 1e3);
      }
      counts.push(now);
    }
    return most;
  }

  async #counters(): Promise<ReadonlyMap<string, number>> {
    const { hosts, switchNamespace } = this.stage.lab.plan;
    const counts = await Promise.all(hosts.map(async ({ name, number }) => {
      const text = await runCommand(['ip', '-n', switchNamespace, '-j', '-s', 'link', 'show', 'dev',
        `h${number}-g`]);
      const [port] = JSON.parse(text) as { readonly stats64: { readonly rx: { bytes: number } } }[];
      if (port === undefined) throw new Error(`no port of ${name}`);
      return [name, port.stats64.rx.bytes] as const;
    }));
    return new Map(counts);
  }

  async #sentSince(host: LabHost, begun: ReadonlyMap<string, number>): Promise<number> {
    return ((await this.#counters()).get(host.name) ?? 0) - (begun.get(host.name) ?? 0);
  }
}

/** For people: the figures of one move, or median and worst of several. */
function told(fault: string, results: readonly ResumedMove[]): string {
  const of = (field: Exclude<keyof ResumedMove, 'isSameAttempt'>, scale: number): string => {
    const values = results.map((result) => result[field] * scale);
    const [median, worst] = [0.5, 1].map((q) => quantile(values, q).toFixed(1));
    return results.length === 1 ? `${worst}` : `${median} (worst ${worst})`;
  };
  const times = results.length === 1 ? '' : `, ${results.length} times`;
  return `${fault}${times}: sends again after ${of('goesOnMs', 1e-3)} s, over after `
    + `${of('endedMs', 1e-3)} s, ${of('sentAgain', 100)} % sent again, `
    + `at most ${of('limitPart', 100)} % of the limit in a second`;
}
