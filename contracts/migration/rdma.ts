/**
 * One-sided writes: the source writes pages of the first round straight into the target's memory,
 * past the encrypted lanes. NOT encrypted: a host's configuration has to allow it, and a move has
 * to ask for it.
 */
import { CodedError } from '../failures.ts';
import { formatBytes } from '../units.ts';

/** Kinds of network: InfiniBand and RoCE, Amazon's EFA, and any network, for tests. */
const rdmaNetworks = ['verbs', 'efa', 'tcp'] as const;
export type RdmaNetwork = (typeof rdmaNetworks)[number];

/** What a host allows: one of them, or `auto`, the first that both hosts have and allow. */
export const rdmaChoices = ['auto', ...rdmaNetworks] as const;
export type RdmaChoice = (typeof rdmaChoices)[number];

/**
 * Over which network a move may write that way, by what its host allows; null when it did not ask.
 * Throws input/invalid where it asks in vain. Pure.
 */
export function chosenRdma({ wanted, allowed, host }: {
  readonly wanted: boolean | undefined; readonly allowed: RdmaChoice | null;
  readonly host: string;
}): RdmaChoice | null {
  if (wanted !== true) return null;
  if (allowed !== null) return allowed;
  throw new CodedError('input/invalid',
    `RDMA is not encrypted, and ${host} does not allow it: move without it, or set "rdma" in its `
    + 'configuration');
}

/** What went over that way. */
export interface RdmaReport {
  readonly network: RdmaNetwork;
  /** Of memory. */
  readonly bytes: number;
  /** The last thing that went wrong there: what it concerned went over the lanes. */
  readonly problem: string | null;
}

/** "3.2 GiB over verbs, NOT encrypted". Pure. */
export const formatRdma = ({ network, bytes, problem }: RdmaReport): string =>
  `${formatBytes(bytes)} over ${network}${bytes === 0 ? '' : ', NOT encrypted'}`
  + (problem === null ? '' : `; the rest over the lanes: ${problem}`);
