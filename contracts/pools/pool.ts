/** VM pools as the ledger stores them (docs/guides/pools.md). */
import { z } from 'zod';
import type { VmRequest } from '../input/vm-request.ts';
import type { VmEntry } from '../ownership.ts';
import type { Labels } from '../placement/rules.ts';

export const poolLimits = {
  /** The state of a pool must fit in one record, also with as many members on lost hosts. */
  sizeMax: 250,
  /** BIND takes 100 addresses for a name, and an update needs one more member. */
  namedSizeMax: 99,
  slotCountMax: 500,
  /** Leaves room for `-500` in the name of a VM. */
  nameLengthMax: 36,
  eventCountMax: 20,
} as const;

export const poolLabel = 'novacron.pool';
export const memberLabel = 'novacron.member';

/** The pool that a VM claims to be in. Only the pool's state says whether it is a member. */
export const poolOf = (spec: { readonly labels?: Labels | undefined }): string | undefined =>
  spec.labels?.[poolLabel];

/** A pool never deletes a protected VM, so incidents and files treat that as any other. */
export const isLeftToPool = (entry: VmEntry | null): boolean =>
  entry !== null && poolOf(entry.spec) !== undefined && entry.protection === undefined;

export const poolSettings = z.object({
  template: z.string(), project: z.string().optional(), min: z.int(), max: z.int(),
  cpu: z.int().optional(), query: z.string().optional(), perMember: z.number().optional(),
  addresses: z.string().optional(), gateway: z.string().optional(),
  names: z.array(z.string()).readonly().optional(),
  warmUp: z.string(), drain: z.string(), shrinkAfter: z.string(), every: z.string(),
}).meta({ id: 'PoolSettings' });
export type PoolSettings = z.infer<typeof poolSettings>;

/** A record of the kind `pool`: what the user wants. */
export interface Pool {
  readonly name: string;
  /** Tells it from earlier pools of its name. */
  readonly id: string;
  readonly settings: PoolSettings;
  readonly mode: 'active' | 'paused' | 'deleting';
  /** Rises with each change of the pool or its template. */
  readonly generation: number;
  readonly retryCount: number;
}

/** What members are made from. The record `pool-revision` has the last one that worked. */
export interface Revision extends Pick<PoolSettings, 'addresses' | 'gateway'> {
  readonly id: string;
  readonly template: VmRequest;
}

export const memberPhases =
  ['creating', 'starting', 'serving', 'failing', 'draining', 'stopping', 'deleting'] as const;
export type MemberPhase = (typeof memberPhases)[number];

export interface Member {
  readonly vm: string;
  /** The value of its `memberLabel`, which is stored here before the VM is created. */
  readonly token: string;
  readonly revision: string;
  readonly phase: MemberPhase;
  readonly sinceMs: number;
  /** From the VM's entry, once that exists. */
  readonly createdAtMs?: number;
  readonly address?: string;
  /** Since when the health of a serving member is unknown. */
  readonly unknownSinceMs?: number | undefined;
  /** The code of the last failure to remove it. */
  readonly failedWith?: string;
}

/** What DNS is known to hold. */
export interface Publication {
  readonly names: readonly string[];
  /** By token: when the last client will have left a draining member. */
  readonly drainedAtMs: Readonly<Record<string, number>>;
  readonly problem: string | null;
}

/** A size that the load has asked for until that time. Null: it still does. */
export interface Demand {
  readonly size: number;
  readonly untilMs: number | null;
}

/** A record of the kind `pool-state`, which only the reconciliation writes. */
export interface PoolState extends Pick<Pool, 'generation' | 'retryCount'> {
  readonly checkedAtMs: number;
  readonly size: number;
  readonly demands: readonly Demand[];
  /** For each member that serves. */
  readonly load: number | null;
  readonly loadMissingSinceMs: number | null;
  readonly members: readonly Member[];
  /** The revision of new members, and the last one that all members had. */
  readonly revision: string | null;
  readonly provenRevision: string | null;
  readonly rejected: { readonly revision: string; readonly reason: string } | null;
  /** New members have failed so many times in a row. */
  readonly backoff:
    { readonly count: number; readonly untilMs: number; readonly reason: string } | null;
  readonly dns: Publication;
  readonly problems: readonly string[];
  readonly replacedCount: number;
  readonly events: readonly { readonly atMs: number; readonly text: string }[];
}

export const firstState = ({ settings }: Pool, nowMs: number): PoolState => ({
  generation: 0, retryCount: 0, checkedAtMs: nowMs, size: settings.min, demands: [], load: null,
  loadMissingSinceMs: null, members: [], revision: null, provenRevision: null, rejected: null,
  backoff: null, dns: { names: [], drainedAtMs: {}, problem: null }, problems: [],
  replacedCount: 0, events: [],
});

/** A state that has not changed is still written this often. Before a shrink, gaps must show. */
export const heartbeatMsOf = ({ demands }: PoolState): number =>
  (demands.length > 1 ? 60_000 : 300_000);
export const overdueMs = 900_000;

export const inPhase = (members: readonly Member[], ...phases: MemberPhase[]): Member[] =>
  members.filter(({ phase }) => phases.includes(phase));

/** The members that count towards the size. */
export const stayingOf = (members: readonly Member[]): Member[] =>
  inPhase(members, 'creating', 'starting', 'serving', 'failing');
