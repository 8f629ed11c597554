/**
 * One run of a campaign between sites: the VM moves, stands or is taken over, somebody is hurt at a
 * moment of that, and what came of it is seen from outside. Every wait has a limit.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { outcomeOfFailover, startFailover } from '../../../client/temporal/host-failover.ts';
import { failbackWorkflow } from '../../../client/temporal/sites.ts';
import { runToEnd } from '../../../client/temporal/workflow.ts';
import { isFaultPoint } from '../../../contracts/fault-points.ts';
import { defaultHostFailoverPolicy } from '../../../contracts/host-failover.ts';
import type { MigrationOutcome } from '../../../contracts/migration.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { WitnessStatus } from '../../client/witness-line.ts';
import { cutSite, portsOfSite } from '../../network/far-networks.ts';
import type { LargeSite } from '../../remote-sites.ts';
import { Beacons } from '../beacons.ts';
import { wayTo } from '../cells.ts';
import { lightLoad, lookAt, putToWork } from '../guests.ts';
import { contradictionOf, wordsOf } from '../recovery.ts';
import { StepClock } from '../step-clock.ts';
import { judgeBy, type Judgement } from '../verdict.ts';
import { within } from '../waiting.ts';
import { Watch, type Copies } from '../watch.ts';
import { allowedIn, nameOfSiteCell, type SiteCell } from './cells.ts';
import { isRunning, type Sides, type SitesGround } from './ground.ts';
import { harm } from './harm.ts';

/** Until the moment of a fault has come, ms: the end of a lease, and a failover, take 40 s. */
const reachMsMax = 90_000;
/** From the fault's end until one site runs the VM, it answers, and its workflow has ended, ms. */
const recoveryMsMax = 150_000;
/** A move with its fault, ms. */
const moveMsMax = reachMsMax + recoveryMsMax;
/** Runners look for what is left over every 3 s; what nobody attends any more ends after 30 s. */
const cleanMsMax = 60_000;
/** A failover waits for 30 s or more: a fault meets it after so long. */
const waitingMs = 3_000;
/** The guest may take so long to shut down, ms. */
const shutdownMsMax = 10_000;
const pollMsMax = 5_000;

/** One line of results, but for commit, seed and distance. */
export interface SiteRunRecord extends Judgement, Copies {
  readonly cell: SiteCell;
  readonly lostWrites: number;
  /** Signs of life that were looked at. */
  readonly beaconCount: number;
  /** From the fault's end until a new connection is answered, ms; null: it never was. */
  readonly recoveredMs: number | null;
  /** From the fault's end until one site runs it by the word of both ledgers, ms. */
  readonly endedMs: number | null;
  /** Site that had the VM, and that has it. */
  readonly from: string;
  readonly to: string | null;
  /** What Temporal says of the move, the failover or the failback. */
  readonly told: string;
  readonly wholeMs: number;
  readonly partsMs: Readonly<Record<string, number>>;
}

/** What has been begun, and what becomes of it. */
interface Deed {
  readonly reached: boolean;
  readonly faultEndMs: number;
  /** Goes on with it as its operators would, until the VM is where it was to go. */
  readonly goOn: () => Promise<unknown>;
  /** `words` is null if the workflow has not answered. */
  readonly told: () => Promise<{
    readonly words: string | null; readonly outcome: MigrationOutcome | null }>;
}

export class SiteRun {
  readonly #ground: SitesGround;
  readonly #cell: SiteCell;
  readonly #tell: (what: string) => void;
  readonly #clock = new StepClock();

  constructor(ground: SitesGround, cell: SiteCell, tell: (what: string) => void) {
    this.#ground = ground;
    this.#cell = cell;
    this.#tell = tell;
  }

  /** Failure: internal when the lab can't be brought to where the run begins. */
  async go(): Promise<SiteRunRecord> {
    const [home, other] = this.#ground.sites.large;
    const isFailback = this.#cell.phase.startsWith('failback-');
    // Only VMs that the other site has made go back to it.
    const sides = isFailback ? await this.#ground.bringTo(other.name) : await this.#ground.sides();
    const { middle } = this.#ground.sites;
    const watch = await Watch.begin({
      lab: middle, labs: [home.lab, other.lab], ...this.#ground.guest });
    const beacons = new Beacons(() => this.#ground.guest.outside.probe());
    try {
      return await this.#watched(sides, watch, beacons);
    } finally {
      watch.end(null);
      await beacons.end();
    }
  }

  async #watched(sides: Sides, watch: Watch, beacons: Beacons): Promise<SiteRunRecord> {
    const { guest } = this.#ground;
    const before = await putToWork(guest.outside, lightLoad);
    this.#clock.end('load');
    const deed = await this.#do(sides);
    this.#clock.end('fault');
    this.#tell('waiting for the end');
    const after = await this.#recover(deed, before.bootId);
    this.#clock.end('recovery');
    const from = sides.source.site.name;
    const to = after.where?.site.name ?? null;
    const isBack = to === from && after.status?.bootId !== before.bootId;
    const orphans = await this.#orphans(after.where?.host.name ?? null);
    const copies = watch.end(isBack ? portsOfSite(from).clients : null);
    const look = await lookAt(guest.outside, before, after.status);
    const { count: beaconCount, torn } = await beacons.end();
    const { words, outcome } = await deed.told();
    this.#clock.end('check');
    const isNewBoot = after.status?.bootId !== before.bootId;
    const ended = words !== null && after.endedMs !== null && after.endedMs <= recoveryMsMax;
    const judgement = judgeBy({
      reached: deed.reached, ended, onTarget: to !== from,
      bootIdBefore: before.bootId, bootId: after.status?.bootId ?? null, ...copies, ...look, torn,
      orphans, toldCompleted: outcome?.kind === 'completed',
      // Where it was booted anew its site has placed it since.
      contradiction: isNewBoot ? null
        : contradictionOf(outcome, { owner: after.where?.host.name ?? null, isSameBoot: true }),
    }, allowedIn(this.#cell));
    return {
      cell: this.#cell, ...judgement, ...copies, lostWrites: look.lostWrites, beaconCount,
      recoveredMs: after.recoveredMs, endedMs: after.endedMs, from, to, told: words ?? 'no answer',
      wholeMs: this.#clock.wholeMs, partsMs: this.#clock.partsMs,
    };
  }

  #do(sides: Sides): Promise<Deed> {
    const { phase } = this.#cell;
    if (isFaultPoint(phase)) return this.#move(sides);
    return phase.startsWith('failback-') ? this.#giveBack(sides) : this.#cutOff(sides);
  }

  /** Resolves when the fault is over; answers when that was. */
  async #hurt(sides: Sides, release: () => void = () => undefined): Promise<number> {
    this.#clock.end('reach');
    this.#tell(nameOfSiteCell(this.#cell));
    await harm({ ground: this.#ground, sides, cell: this.#cell, release });
    return performance.now();
  }

  /** A live move that is held at a fault point. */
  async #move(sides: Sides): Promise<Deed> {
    const { phase } = this.#cell;
    if (!isFaultPoint(phase)) throw new TypeError(`${phase} is no moment of a move`);
    const way = wayTo(phase);
    const first = way === null ? null : await this.#ground.arm(way.point, sides);
    const held = await this.#ground.arm(phase, sides);
    const ended = await this.#ground.beginMove(sides);
    this.#tell(`waiting for ${phase}`);
    if (first !== null && await within(first.reached, reachMsMax) === true) {
      await harm({
        ground: this.#ground, sides, release: () => undefined,
        cell: { phase, victim: 'target-vmm', fault: 'sigkill' } });
      first.release();
    }
    // Asked again while Temporal is away; before the move is reserved it looks as if it were over.
    const outcome = pollUntil(() => within(ended(), moveMsMax), { timeoutMs: moveMsMax });
    const reached = await within(
      Promise.race([held.reached, outcome.then(() => false)]), reachMsMax) === true;
    const faultEndMs = reached
      ? await this.#hurt(sides, () => held.release()) : performance.now();
    held.release();
    return {
      reached, faultEndMs, goOn: () => outcome,
      told: () => outcome.then((known) => ({ outcome: known, words: known && wordsOf(known) })),
    };
  }

  /** The source loses the others: its VM has to stand before another site may begin it. */
  async #cutOff(sides: Sides): Promise<Deed> {
    const { source, target } = sides;
    const { phase } = this.#cell;
    const mend = await cutSite(this.#ground.sites.middle, source.site.name, 'both');
    const isTaken = phase !== 'lease-end';
    const taking = isTaken ? this.#take(sides, { offeredOnly: false }) : null;
    const reached = phase === 'failover-waiting' ? await sleep(waitingMs, true)
      : await this.#until(isTaken ? () => this.#isAt(target.site) : () => this.#isSilent());
    const faultEndMs = reached ? await this.#hurt(await this.#now(sides)) : performance.now();
    return {
      reached, faultEndMs,
      goOn: async () => {
        // Until then the source may say nothing: it would go on with the VM.
        await taking;
        await mend();
      },
      told: async () => ({ words: await (taking ?? 'nothing was asked for'), outcome: null }),
    };
  }

  /** Both operators act until the site that has made the VM runs it again. */
  async #giveBack(sides: Sides): Promise<Deed> {
    const { site } = sides.target;
    const isStopping = this.#cell.phase === 'failback-stopping';
    const offering = this.#offer(sides);
    const taking = isStopping
      ? null : offering.then(() => this.#take(sides, { offeredOnly: true }));
    const reached = await this.#until(
      isStopping ? () => this.#isSilent() : () => this.#isAt(site));
    const faultEndMs = reached ? await this.#hurt(await this.#now(sides)) : performance.now();
    let words: string | null = null;
    return {
      reached, faultEndMs,
      goOn: async () => {
        await offering;
        words = await (taking ?? this.#take(sides, { offeredOnly: true }));
      },
      told: async () => ({ words, outcome: null }),
    };
  }

  /** The source shuts the VM down and lets the target begin it. */
  #offer({ source, target }: Sides): Promise<unknown> {
    return within(runToEnd(source.site.client, failbackWorkflow, {
      version: 1, site: target.site.name, graceMs: shutdownMsMax }), reachMsMax);
  }

  /**
   * The target takes the VM over. Like an operator, it asks until a workflow has answered and the
   * VM runs there. Returns the last answer, or null if the last request got none.
   */
  async #take(
    sides: Sides, { offeredOnly }: { readonly offeredOnly: boolean },
  ): Promise<string | null> {
    const { source, target: { site: { client } } } = sides;
    const of = { site: source.site.name };
    let count = 0;
    let words: string | null = null;
    await pollUntil(async () => {
      if (count > 0 && offeredOnly) await this.#offer(sides);
      count += 1;
      const outcome = await within((async () => {
        await startFailover(client, {
          version: 1, ...of, offeredOnly,
          policy: { ...defaultHostFailoverPolicy, fenceProof: null } });
        return await outcomeOfFailover(client, of);
      })(), reachMsMax);
      words = outcome && `${outcome.kind}, asked for ${count} times`;
      return words !== null && this.#runsAt(sides.target.site);
    }, { timeoutMs: recoveryMsMax });
    return words;
  }

  async #runsAt(site: LargeSite): Promise<boolean> {
    const entry = await this.#ground.entryAt(site);
    return entry !== null && entry.owner !== null && isRunning(entry);
  }

  async #isAt(site: LargeSite): Promise<boolean> {
    return (await this.#ground.entryAt(site))?.owner != null;
  }

  /** The target's host is the one that was chosen there, if there is one. */
  async #now({ source, target: { site, host } }: Sides): Promise<Sides> {
    const owner = (await this.#ground.entryAt(site))?.owner;
    const chosen = site.lab.plan.hosts.find(({ name }) => name === owner);
    return { source, target: { site, host: chosen ?? host } };
  }

  /** Twice in a row: a guest that has much to do may be late once. */
  async #isSilent(): Promise<boolean> {
    return await this.#probe() === null && await this.#probe() === null;
  }

  async #until(isSo: () => Promise<boolean>): Promise<boolean> {
    return await pollUntil(isSo, { timeoutMs: reachMsMax }) === true;
  }

  #probe(): Promise<WitnessStatus | null> {
    return within(this.#ground.guest.outside.probe(), pollMsMax);
  }

  async #recover({ faultEndMs, goOn }: Deed, bootId: string) {
    const leftMs = (): number => Math.max(0, faultEndMs + recoveryMsMax - performance.now());
    const sinceMs = (): number => Math.round(performance.now() - faultEndMs);
    // Who is cut off answers until its lease is over.
    const isTakenOver = this.#cell.phase.startsWith('failover-');
    const answers = pollUntil(async () => {
      const status = await this.#probe();
      return status === null || (isTakenOver && status.bootId === bootId) ? null : sinceMs();
    }, { timeoutMs: leftMs() });
    await goOn();
    const where = await pollUntil(() => this.#ground.whereRuns(), { timeoutMs: leftMs() });
    const endedMs = where === null ? null : sinceMs();
    const recoveredMs = await answers;
    // It answered once; what counts is that it still does.
    const status = await this.#ground.guest.outside.awaitAnswer(Math.max(15_000, leftMs()));
    return { where: await this.#ground.whereRuns() ?? where, endedMs, recoveredMs, status };
  }

  async #orphans(owner: string | null): Promise<string[]> {
    let orphans: string[] = [];
    if (owner === null) return orphans;
    await pollUntil(async () => {
      orphans = await this.#ground.orphansBut(owner);
      return orphans.length === 0 ? true : null;
    }, { timeoutMs: cleanMsMax });
    return orphans;
  }
}
