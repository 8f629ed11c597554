/** The spec of a Debian guest, and SSH access to it. cloud-init does all of its configuration. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { VmName } from '../../contracts/identity.ts';
import type { NicSpec, VmSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import { benchCpuModel, benchMachineType } from '../bench/engines/qemu-process.ts';
import { runCommand } from '../command.ts';
import { labSegment } from '../compose.ts';
import type { Lab } from '../lab.ts';
import { debianImageBytes } from './image.ts';

/** Memory that the system needs besides the witness's pages. */
export const debianSystemBytes = 256 * mib;
/** Generous: an emulated CPU on a busy machine needs minutes. */
export const debianBootMsMax = 600_000;

export interface DebianGuest {
  readonly name: VmName;
  /** From `placeDebianImage`. */
  readonly image: string;
  /** From `labSshKey`. It logs in as `debian`, who may use sudo. */
  readonly sshKey: string;
  readonly nic: Omit<NicSpec, 'name' | 'segment'>;
  /** Default: bios. */
  readonly firmware?: 'bios' | 'uefi';
  /** Default: 1. */
  readonly vcpuCount?: number;
  /** Default: 512 MiB. */
  readonly memoryBytes?: number;
  /** Default and minimum: `debianImageBytes`. */
  readonly diskBytes?: number;
  /** Memory that the witness fills and checks. Default: 16 MiB. */
  readonly witnessBytes?: number;
}

/** The spec of a VM that boots the Debian image from its own disk. */
export function debianSpec(guest: DebianGuest): VmSpec {
  const { diskBytes = debianImageBytes, witnessBytes = 16 * mib } = guest;
  const cloudConfig = {
    ssh_authorized_keys: [guest.sshKey],
    manage_etc_hosts: 'localhost',
    write_files: [{
      path: '/etc/default/novacron-witness',
      content: `WITNESS_OPTIONS=pattern=${Math.ceil(witnessBytes / mib)}M\n`,
    }],
    // Finding out that there is nothing to grow takes seconds on an emulated CPU.
    ...(diskBytes === debianImageBytes ? { growpart: { mode: 'off' }, resize_rootfs: false } : {}),
  };
  return {
    version: 1, name: guest.name, machineType: benchMachineType, cpuModel: benchCpuModel,
    vcpuCount: guest.vcpuCount ?? 1, memoryBytes: guest.memoryBytes ?? 512 * mib,
    disks: [{
      name: 'root', format: 'qcow2', sizeBytes: diskBytes, sourceImage: guest.image,
      volume: 'local',
    }],
    nics: [{ name: 'eth0', segment: labSegment, ...guest.nic }],
    boot: {
      kind: 'disk', firmware: guest.firmware ?? 'bios', cloudInitNetwork: true,
      // JSON is valid YAML.
      cloudInitUserData: `#cloud-config\n${JSON.stringify(cloudConfig)}\n`,
    },
    failover: 'none',
  };
}

const keyPath = (lab: Lab): string => join(lab.directories.data, 'ssh-key');

/** The lab's public SSH key. The pair is made on first use and removed with the lab. */
export async function labSshKey(lab: Lab): Promise<string> {
  if (!existsSync(keyPath(lab))) {
    await runCommand(
      ['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-C', lab.id, '-f', keyPath(lab)]);
  }
  return readFileSync(`${keyPath(lab)}.pub`, 'utf8').trim();
}

/**
 * The command that logs in to a Debian guest from the lab's client namespace. Host keys are not
 * checked: each new guest makes its own, and only the lab can reach that network.
 */
export const sshCommand = (lab: Lab, address: string): string[] => [
  'ip', 'netns', 'exec', lab.plan.clientNamespace, 'ssh', '-F', 'none', '-i', keyPath(lab),
  '-oStrictHostKeyChecking=no', '-oUserKnownHostsFile=/dev/null', '-oLogLevel=error',
  `debian@${address}`,
];
