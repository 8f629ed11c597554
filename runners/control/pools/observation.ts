/** What one pass knows about a pool, and the state that it changes. Pure. */
import type { FailureReport } from '../../../contracts/failures.ts';
import type { HealthReport } from '../../../contracts/health/status.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { memberLabel, poolLimits, poolOf } from '../../../contracts/pools/pool.ts';
import type { Member, MemberPhase, Pool, PoolState } from '../../../contracts/pools/pool.ts';
import { parseDurationMs } from '../../../contracts/units.ts';

/** `absent`: Temporal does not know the run. */
export type RunState = 'absent' | 'running' | 'completed' | FailureReport;

/** What new members of a revision can have. */
export interface Room {
  /** The first few names whose address is free too. */
  readonly names: readonly string[];
  /** Why there are no more. */
  readonly limit: string;
}

export interface Observation {
  readonly pool: Pool;
  readonly nowMs: number;
  /** The revision that the settings ask for, or why they give none. */
  readonly wanted: { readonly id: string } | { readonly problem: string };
  /** The VMs with the pool's label. */
  readonly entries: ReadonlyMap<string, VmEntry>;
  /** These three are by VM. */
  readonly health: ReadonlyMap<string, HealthReport>;
  readonly cpuPercent: ReadonlyMap<string, number>;
  readonly runs: ReadonlyMap<string, RunState>;
  readonly silentHosts: ReadonlySet<string | null>;
  /** Then the ledger is probably the one that is cut off, and the members still serve. */
  readonly areMostHostsSilent: boolean;
  /** The query's result, or why there is none. */
  readonly queried: number | string;
}

/** A label can be copied, and a name can be taken again, but not with the same time of creation. */
export function entryOfMember({ pool, entries }: Observation, member: Member): VmEntry | undefined {
  const entry = entries.get(member.vm);
  return entry !== undefined && poolOf(entry.spec) === pool.name
    && entry.spec.labels?.[memberLabel] === member.token
    && (member.createdAtMs ?? entry.createdAtMs) === entry.createdAtMs ? entry : undefined;
}

export const msOf = (time: string): number => parseDurationMs(time, 's');

/** A member or a load that is in doubt for so long makes its pool stuck. */
export const doubtMsMax = 300_000;
const textLengthMax = 600;
const problemCountMax = 10;

/** The next state of a pool, while a pass works it out. */
export class Draft {
  readonly seen: Observation;
  state: PoolState;

  constructor(seen: Observation, state: PoolState) {
    [this.seen, this.state] = [seen, state];
  }

  set(changes: Partial<PoolState>): void {
    this.state = { ...this.state, ...changes };
  }

  note(text: string): void {
    const event = { atMs: this.seen.nowMs, text: text.slice(0, textLengthMax) };
    this.set({ events: [...this.state.events, event].slice(-poolLimits.eventCountMax) });
  }

  report(problem: string): void {
    const problems = [...this.state.problems, problem.slice(0, textLengthMax)];
    this.set({ problems: problems.slice(0, problemCountMax) });
  }

  change({ token }: Member, changes: Partial<Member>): void {
    this.set({ members: this.state.members
      .map((one) => (one.token === token ? { ...one, ...changes } : one)) });
  }

  enter(member: Member, phase: MemberPhase, event?: string): void {
    this.change(member, { phase, sinceMs: this.seen.nowMs });
    if (event !== undefined) this.note(`${member.vm} ${event}`);
  }

  drop({ vm, token }: Member, event: string): void {
    this.set({ members: this.state.members.filter((one) => one.token !== token) });
    this.note(`${vm} ${event}`);
  }

  ageOf({ sinceMs }: Member): number {
    return this.seen.nowMs - sinceMs;
  }

  isWarm(member: Member): boolean {
    return member.phase === 'serving' && this.ageOf(member) >= msOf(this.seen.pool.settings.warmUp);
  }
}
