/** Hosts and VMs that exist only in a benchmark's ledger. */
import { edgeFeature } from '../../../contracts/edge/host.ts';
import { vmName, type HostName } from '../../../contracts/identity.ts';
import type { HostFacts, VmSpec } from '../../../contracts/runner.ts';
import { gib } from '../../../contracts/units.ts';

export const numbered = (prefix: string, length: number): string[] =>
  Array.from({ length }, (_, index) => `${prefix}${index}`);

/** As large as those of a real host. */
export const factsOf = (name: HostName): HostFacts => ({
  version: 1, name, migrationAddress: '127.0.0.1', peerPort: 7410, lanePort: 7411,
  segments: ['default'], accelerator: 'kvm', qemuVersion: '10.0.0', kernelRelease: '6.12.0',
  machineTypes: numbered('pc-i440fx-', 60), cpuFlags: numbered('flag', 120),
  memoryBytes: 16 * gib, diskFreeBytes: 200 * gib, features: [edgeFeature],
});
export const specOf = (name: string): VmSpec => ({
  version: 1, name: vmName(name), vcpuCount: 1, memoryBytes: gib, machineType: 'pc-i440fx-7.2',
  nics: [], cpuModel: 'qemu64', failover: 'none', autonomy: 'local',
  disks: [{ name: 'root', format: 'raw', sizeBytes: gib, sourceImage: null, volume: 'local' }],
  boot: { kind: 'disk', firmware: 'bios', cloudInitUserData: null },
});
