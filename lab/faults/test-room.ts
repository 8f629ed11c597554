/**
 * A lab and the guest that runs of a campaign move in it. A guest that a run has left as it was is
 * moved on by the next one, from where it is: booting one takes longer than most moves.
 */
import { CodedError } from '../../contracts/failures.ts';
import { guestKindOf } from './cells.ts';
import type { Cell, GuestKind } from './cells.ts';
import type { CampaignGuest } from './guests.ts';
import type { Cluster } from './inject/inject-fault.ts';
import { FaultRun } from './run.ts';
import type { RunRecord } from './run.ts';
import { StepClock } from './step-clock.ts';
import { within } from './waiting.ts';

/** Then it is removed, so that what moves leave in a guest stays small and removals are tried. */
const movesOfGuestMax = 16;
/** To end and remove a guest, ms. */
const removeMsMax = 40_000;

/** Nothing happened that must not, and the lab held. */
export const isGood = ({ violations, outcome }: RunRecord): boolean =>
  violations.length === 0 && outcome !== 'lab-failed';

/**
 * What a run leaves for the next one: the guest as it was, one that the product has booted again,
 * or one of no more use, because the guard of its VMM is gone, or more than that. Pure.
 */
export function guestAfter(
  { cell, outcome, violations }: RunRecord,
): 'as-it-was' | 'booted-anew' | 'spent' {
  if (violations.length > 0) return 'spent';
  if (outcome === 'booted-anew') return outcome;
  if (outcome !== 'completed' && outcome !== 'stayed') return 'spent';
  const side = outcome === 'completed' ? 'target' : 'source';
  const isHurt = cell?.victim === `${side}-vmm` || cell?.victim === `${side}-guard`;
  return isHurt ? 'spent' : 'as-it-was';
}

/**
 * Post-copy is met with a load that leaves more memory in use than the undisturbed move sends, and
 * other runs are compared with that.
 */
const fillsMemory = (cell: Cell | null): boolean => cell?.phase === 'post-copy';

/** Cells whose runs may move one guest behind each other; else the order stays. Pure. */
export function byGuest(cells: readonly Cell[]): Cell[] {
  const kindOf = (cell: Cell): string => JSON.stringify([guestKindOf(cell), fillsMemory(cell)]);
  return [...Map.groupBy(cells, kindOf).values()].flat();
}

interface Inmate {
  guest: CampaignGuest;
  readonly kind: GuestKind;
  readonly isFull: boolean;
  moves: number;
}

/** One lab for runs. */
export class TestRoom {
  readonly cluster: Cluster;
  readonly #tell: (what: string) => void;
  #inmate: Inmate | null = null;

  constructor(cluster: Cluster, tell: (what: string) => void) {
    this.cluster = cluster;
    this.#tell = tell;
  }

  /** One run. Failure: internal when a guest can't be removed; the lab has to go then. */
  async run(cell: Cell | null, baselineBytes: number | null): Promise<RunRecord> {
    const clock = new StepClock();
    const kind = guestKindOf(cell);
    const isFull = fillsMemory(cell);
    const there = this.#inmate ?? { kind, isFull };
    const fits = there.kind.failover === kind.failover && there.kind.disk === kind.disk
      && there.isFull === isFull;
    if (!fits) await this.#discard();
    clock.end('removal');
    const inmate = this.#inmate ?? await this.#boot(kind, isFull);
    clock.end('boot');
    const record = await new FaultRun(this.cluster, cell, this.#tell)
      .moveOf(inmate.guest, baselineBytes);
    clock.end('move');
    inmate.moves += 1;
    if (isGood(record)) {
      const left = inmate.moves < movesOfGuestMax ? guestAfter(record) : 'spent';
      if (left === 'booted-anew') inmate.guest = await this.cluster.greetAnew(inmate.guest);
      if (left === 'spent') await this.#discard();
      else await this.cluster.settle(inmate.guest);
    }
    clock.end('removal');
    const { boot = 0, removal = 0 } = clock.partsMs;
    return {
      ...record, wholeMs: clock.wholeMs, partsMs: { boot, ...record.partsMs, removal },
    };
  }

  async #boot(kind: GuestKind, isFull: boolean): Promise<Inmate> {
    this.#tell('booting a guest');
    this.#inmate = { guest: await this.cluster.boot(kind), kind, isFull, moves: 0 };
    return this.#inmate;
  }

  async #discard(): Promise<void> {
    const inmate = this.#inmate;
    if (inmate === null) return;
    this.#inmate = null;
    this.#tell('removing the guest');
    await inmate.guest.outside.close();
    const gone = await within(this.cluster.discard(inmate.guest).then(() => true), removeMsMax);
    if (gone !== true) throw new CodedError('internal', `${inmate.guest.vm} could not be removed`);
  }

  /** Ends what asks the guest; the lab takes the rest along. */
  async close(): Promise<void> {
    await this.#inmate?.guest.outside.close();
    await this.cluster.lower();
  }
}
