/**
 * RDMA transfer: the source writes the first round's pages directly into the target's memory,
 * bypassing the lanes. It is NOT encrypted, so the host's configuration must allow it and the
 * migration must request it.
 */
import { CodedError } from '../failures.ts';
import { formatBytes } from '../units.ts';

/** Kinds of network: InfiniBand and RoCE, Amazon's EFA, and any network, for tests. */
const rdmaNetworks = ['verbs', 'efa', 'tcp'] as const;
export type RdmaNetwork = (typeof rdmaNetworks)[number];

/** A host's setting: one network, or `auto` for the first that both hosts have and allow. */
export const rdmaChoices = ['auto', ...rdmaNetworks] as const;
export type RdmaChoice = (typeof rdmaChoices)[number];

/**
 * The network that a migration may use; null if it did not request RDMA. Throws input/invalid if
 * the host does not allow it. Pure.
 */
export function chosenRdma({ wanted, allowed, host }: {
  readonly wanted: boolean | undefined; readonly allowed: RdmaChoice | null;
  readonly host: string;
}): RdmaChoice | null {
  if (wanted !== true) return null;
  if (allowed !== null) return allowed;
  throw new CodedError('input/invalid',
    `RDMA is not encrypted, and ${host} does not allow it: migrate without it, or set "rdma" in `
    + 'its configuration');
}

/** Report of the RDMA transfer. */
export interface RdmaReport {
  readonly network: RdmaNetwork;
  /** Of memory. */
  readonly bytes: number;
  /** The last RDMA error; the affected pages were sent over the lanes. */
  readonly problem: string | null;
}

/** "3.2 GiB over verbs, NOT encrypted". Pure. */
export const formatRdma = ({ network, bytes, problem }: RdmaReport): string =>
  `${formatBytes(bytes)} over ${network}${bytes === 0 ? '' : ', NOT encrypted'}`
  + (problem === null ? '' : `; the rest over the lanes: ${problem}`);
