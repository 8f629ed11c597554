/** Hosts and VMs of the size that real ones have in the ledger. */
import { createHash } from 'node:crypto';
import { hostName, vmName, type HostName, type VmName } from '../../../contracts/identity.ts';
import { replicationFeature, type Protection } from '../../../contracts/recovery/protection.ts';
import { branchName } from '../../../contracts/recovery/repository.ts';
import { restoreFeature } from '../../../contracts/recovery/restore.ts';
import type { HostFacts, VmSpec } from '../../../contracts/runner.ts';
import { statusReportFeature } from '../../../contracts/status/reports.ts';
import { gib } from '../../../contracts/units.ts';
import { bareFacts } from '../../bare-facts.ts';

export const sampleRepository = 'offsite';
/** The VMs of one application must run on different hosts. */
const vmsPerApp = 5;

export const sampleHost = (number: number): HostName => hostName(`h${number}`);
export const sampleVm = (number: number): VmName => vmName(`vm-${number}`);

/** Text that does not compress. */
const noise = (seed: string, bytes: number): string =>
  createHash('shake256', { outputLength: bytes }).update(seed).digest('base64');

export const sampleFacts = (name: string): HostFacts => ({
  ...bareFacts(name), segments: ['lab'], memoryBytes: 512 * gib, diskFreeBytes: 4_096 * gib,
  machineTypes: ['i440fx', 'q35'].flatMap((family) => [2, 3, 4, 5, 6, 7].flatMap(
    (major) => [0, 1, 2].map((minor) => `pc-${family}-${major}.${minor}`))),
  cpuFlags: Array.from({ length: 150 }, (_, at) => `f${noise(`flag ${at}`, 3)}`),
  features: ['direct-engine', replicationFeature, restoreFeature, statusReportFeature],
});

/** With three labels, a rule, an address, an SSH key, and a disk that any host can take over. */
export function sampleSpec(number: number): VmSpec {
  const [name, app] = [sampleVm(number), `app-${Math.floor(number / vmsPerApp)}`];
  const bytes = [number >> 16, (number >> 8) & 0xff, number & 0xff];
  return {
    version: 1, name, vcpuCount: 2, memoryBytes: 4 * gib, machineType: 'pc-i440fx-7.2',
    cpuModel: 'qemu64', failover: 'automatic',
    labels: { app, tier: `tier-${number % 3}`, team: `team-${number % 40}` },
    placement: { rules: [`apart app=${app}`] },
    disks: [{
      name: 'root', format: 'raw', sizeBytes: 20 * gib, sourceImage: null,
      volume: { kind: 'shared', name, server: { name: 'store', address: '127.0.0.1', port: 1 } },
    }],
    nics: [{
      name: 'eth0', segment: 'lab', address: `10.${bytes.join('.')}/8`,
      macAddress: `52:54:00:${bytes.map((byte) => byte.toString(16).padStart(2, '0')).join(':')}`,
    }],
    boot: {
      kind: 'disk', firmware: 'bios',
      cloudInitUserData: `#cloud-config\nssh_authorized_keys:\n  - ssh-rsa ${noise(name, 408)}\n`,
    },
  };
}

export const sampleProtection = (vm: VmName): Protection => ({
  repository: sampleRepository, id: vm, branch: branchName(1, '0123456789abcdef'), rpoMs: 60_000,
  fencing: 'manual', group: null, applicationConsistentEveryMs: null,
});
