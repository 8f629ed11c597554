/**
 * Runs of the link campaign: one guest goes back and forth over the emulator, which is changed
 * under each move. What came of it is seen and judged as in the campaign of processes (../run.ts).
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { FaultPoint } from '../../../contracts/fault-points.ts';
import { hostName } from '../../../contracts/identity.ts';
import type { MigrationId } from '../../../contracts/identity.ts';
import { defaultPolicy } from '../../../contracts/migration.ts';
import { mib } from '../../../contracts/units.ts';
import {
  commandMigration, migrationOutcome, startMigration,
} from '../../../client/temporal/migration.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { loadRequest } from '../../bench/measure.ts';
import type { GuestLoad } from '../../bench/measure.ts';
import type { Lab } from '../../lab.ts';
import { interfaceBytes } from '../../network/network.ts';
import { changeWan, readWanCounters, wanDevice } from '../../network/wan.ts';
import type { Random } from '../../sim/random.ts';
import { Beacons } from '../beacons.ts';
import { lightLoad, lookAt, putToWork } from '../guests.ts';
import type { CampaignGuest } from '../guests.ts';
import { Cluster } from '../inject/inject-fault.ts';
import { recover } from '../recovery.ts';
import { judge } from '../verdict.ts';
import { within } from '../waiting.ts';
import { Watch } from '../watch.ts';
import { healthyLink } from './cells.ts';
import type { LinkPhase, LinkPlan } from './cells.ts';
import { killLanes } from './lane-killer.ts';
import type { LinkRunRecord } from './results.ts';

/** Until a move comes to its phase, ms. */
const reachMsMax = 60_000;
/** Between two looks at the link's counter: 125 kB of it, ms. */
const countEveryMs = 10;
/** Writes and reads back blocks of its disk, too. */
const quietLoad: GuestLoad = { ...lightLoad, diskBytesPerSecond: 250_000 };
/** Leaves a second of the link missing after one round. */
const postCopyLoad: GuestLoad = {
  ...quietLoad, dirtyBytesPerSecond: 6_000_000, workingSetBytes: 16 * mib, pages: 'full',
};
/** Fills memory and disk once, so that the first move is like the later ones. */
const warmUp = { ms: 5_000, load: { ...postCopyLoad, diskBytesPerSecond: 8_000_000 } };

/** A phase is between two fault points; the move is held at the second until the fault is there. */
const boundsOf: Readonly<Record<LinkPhase, readonly [FaultPoint, FaultPoint]>> = {
  disk: ['source/copy-disk/before', 'source/copy-disk/after'],
  memory: ['source/copy-memory/before', 'source/stop/before'],
  'hand-over': ['source/stop/after', 'source/quiesced/after'],
  'post-copy': ['source/note-handed-over/before', 'target/verify/after'],
};

type Harm = Pick<LinkRunRecord, 'wasInPhase' | 'lanesKilled'> & {
  readonly migration: MigrationId;
  /** The source's counter when the fault was there. */
  readonly sentByFault: number;
};

/** A lab with the emulator between its two hosts, and its guest. */
export class LinkRuns {
  readonly cluster: Cluster;
  readonly #guest: CampaignGuest;

  private constructor(cluster: Cluster, guest: CampaignGuest) {
    this.cluster = cluster;
    this.#guest = guest;
  }

  /** `seed`: of the emulator's losses. Failures: those of a lab, and of a guest's start. */
  static async raise(seed: number, onLab: (lab: Lab) => void): Promise<LinkRuns> {
    const cluster = await Cluster.raise(onLab, { wan: { ...healthyLink, seed } });
    try {
      const guest = await cluster.boot(
        { failover: 'none', disk: 'local' }, { diskAreaBytes: 8 * mib, askEveryMs: 200 });
      await guest.outside.witness(loadRequest({ ...warmUp.load, order: 'sequential' }));
      await guest.outside.witness({ op: 'start' });
      await sleep(warmUp.ms);
      return new LinkRuns(cluster, guest);
    } catch (error) {
      await cluster.lower();
      throw error;
    }
  }

  async lower(): Promise<void> {
    await this.#guest.outside.close();
    await this.cluster.lower();
  }

  /** Moves the guest from where it is. Failure: internal when the lab does not hold. */
  async run(plan: LinkPlan, random: Random): Promise<LinkRunRecord> {
    const [cluster, guest] = [this.cluster, this.#guest];
    await cluster.settle(guest);
    const watch = await Watch.begin({ lab: cluster.lab, ...guest });
    const beacons = new Beacons(() => guest.outside.probe());
    try {
      const load = plan.phase === 'post-copy' ? postCopyLoad : quietLoad;
      const before = await putToWork(guest.outside, load);
      const [sentBefore, lostBefore] = [this.#sentBytes(), await this.#lost()];
      const { migration, sentByFault, ...harm } = await this.#disturb(plan, random);
      const faultEndMs = performance.now();
      const after = await recover(
        { cluster, guest, migration, faultEndMs, place: null, bootIdBefore: before.bootId });
      const [sent, lost] = [this.#sentBytes(), await this.#lost()];
      const copies = watch.end(null);
      const look = await lookAt(guest.outside, before, after.status);
      const outcome = await within(migrationOutcome(cluster.client, migration), 10_000);
      const completed = outcome?.kind === 'completed' ? outcome : null;
      const { violations, ...judgement } = judge({
        cell: null, reached: true, ended: after.endedMs !== null,
        onTarget: after.owner === cluster.target.name,
        bootIdBefore: before.bootId, bootId: after.status?.bootId ?? null, ...copies, ...look,
        torn: (await beacons.end()).torn, orphans: after.orphans,
        toldCompleted: completed !== null, contradiction: after.contradiction,
      });
      return {
        ...judgement, violations: [...violations], ...harm, told: after.told,
        endedMs: after.endedMs, bytesSent: sent - sentBefore, bytesAfterFault: sent - sentByFault,
        bytesLost: Math.max(0, lost.bytes - lostBefore.bytes),
        packetsLost: lost.packets - lostBefore.packets,
        copyMode: completed?.figures.mode ?? null,
        modeChanges: completed?.figures.path?.changeCount ?? null,
        downtimeMs: completed === null ? null : Math.round(completed.figures.downtimeMs),
        exactness: completed?.exactness?.kind ?? null, tornCount: outcome?.torn?.count ?? 0,
      };
    } finally {
      watch.end(null);
      await beacons.end();
      changeWan(cluster.lab, healthyLink);
    }
  }

  /** What the source has put on the link since the lab was raised. */
  #sentBytes(): number {
    const { lab, source } = this.cluster;
    return interfaceBytes(lab.started(`host-${source.name}`).pid, wanDevice)?.sentBytes ?? 0;
  }

  /** What of that the emulator has not delivered, and packets that it lost on purpose. */
  async #lost(): Promise<{ readonly bytes: number; readonly packets: number }> {
    const { lab, source } = this.cluster;
    const { ab, ba } = await readWanCounters(lab.started('wan'));
    const { bytesIn, bytesOut } = source.number === 1 ? ab : ba;
    const packets = ab.segmentsLost + ba.segmentsLost;
    return { bytes: Number(bytesIn) - Number(bytesOut), packets };
  }

  /** Starts the move and takes the link through its steps. */
  async #disturb(plan: LinkPlan, random: Random): Promise<Harm> {
    const { cluster } = this;
    const { vm } = this.#guest;
    const [from, to] = boundsOf[plan.phase];
    const [begin, end] = await Promise.all([cluster.arm(from, vm), cluster.arm(to, vm)]);
    let isOver = false;
    void end.reached.then(() => { isOver = true; });
    const migration = await this.#start(plan.phase);
    const hasBegun = await within(begin.reached, reachMsMax) === true;
    if (plan.afterBytes > 0) {
      const goal = this.#sentBytes() + plan.afterBytes;
      begin.release();
      await pollUntil(() => isOver || this.#sentBytes() >= goal,
        { timeoutMs: reachMsMax, intervalMs: countEveryMs });
    }
    const letGo = (): Pick<Harm, 'wasInPhase' | 'sentByFault'> => {
      const found = { wasInPhase: hasBegun && !isOver, sentByFault: this.#sentBytes() };
      for (const point of [begin, end]) point.release();
      return found;
    };
    let found: ReturnType<typeof letGo> | null = null;
    let lanesKilled = 0;
    for (const { forMs, killsLanesAt, ...shape } of plan.steps) {
      changeWan(cluster.lab, { ...healthyLink, ...shape });
      if (killsLanesAt !== undefined) lanesKilled += await killLanes(cluster[killsLanesAt], random);
      found ??= letGo();
      await sleep(forMs ?? 0);
    }
    if (plan.steps.at(-1)?.forMs !== null) changeWan(cluster.lab, healthyLink);
    if (plan.fault === 'cut-and-cancel') {
      await sleep(random.between(0, 3_000));
      const cancel = commandMigration(cluster.client, migration, { kind: 'cancel', by: 'faults' });
      await within(cancel, reachMsMax);
    }
    return { migration, lanesKilled, ...found ?? letGo() };
  }

  async #start(phase: LinkPhase): Promise<MigrationId> {
    const { cluster } = this;
    const { vm } = this.#guest;
    const rounds = phase === 'post-copy'
      ? await cluster.arm('source/copy-memory/before', vm) : null;
    const { migration } = await startMigration(cluster.client, {
      version: 1, vm, target: hostName(cluster.target.name), request: cluster.freshRequest(),
      policy: {
        ...defaultPolicy, deadlineMs: 120_000, downtimeBudgetMs: 300,
        postCopy: rounds === null ? 'never' : 'when-needed',
      },
    });
    if (rounds !== null) {
      await within(rounds.reached, reachMsMax);
      rounds.release();
      await commandMigration(cluster.client, migration, { kind: 'post-copy-now' });
    }
    return migration;
  }
}
