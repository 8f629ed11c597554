/** For hosts that are clients of a ledger and nothing else. */
import type { HostFacts } from '../contracts/runner.ts';

/** The least that a ledger takes as the facts of a host. */
export const bareFacts = (name: string): HostFacts => ({
  version: 1, name, migrationAddress: '127.0.0.1', peerPort: 1, lanePort: 1, segments: [],
  accelerator: 'tcg', qemuVersion: '7.2.0', machineTypes: [], kernelRelease: '6.12',
  memoryBytes: 1, diskFreeBytes: 1, cpuFlags: [], features: [],
});
