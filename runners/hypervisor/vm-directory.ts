/**
 * The layout of a VM's directory, and the two files that describe it: `spec.json` (the requested
 * VM) and `identity.json` (its VMM process and memory image).
 *
 * The directory belongs to root and the VM's user may only traverse it, so a compromised VMM cannot
 * rewrite its identity. The VMM writes only in `run/` and `disks/`, which it owns.
 */
import { access, chmod, chown, mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import {
  incarnation,
  isVmName,
  vmName,
  type Incarnation,
  type VmName,
} from '../../contracts/identity.ts';
import { localDisks, vmSpec, type VmSpec } from '../../contracts/runner.ts';
import { subdirectories } from '../../lib/subdirectories.ts';
import { flushDirectory, readChecked, writeDurably } from './durable-file.ts';
import {
  dropVault, openVault, storeSecrets, vaultPaths, withoutSecrets, withSecrets,
  type VaultKey, type VaultPaths,
} from './encryption/vault.ts';

/** Every path of one VM on this host. */
export interface VmPaths extends VaultPaths {
  readonly spec: string;
  readonly identity: string;
  readonly guardFile: string;
  readonly exitFile: string;
  readonly guardSocket: string;
  readonly vmmLog: string;
  readonly volumeLinksLog: string;
  readonly tpmLog: string;
  readonly kernel: string;
  readonly initrd: string;
  readonly seed: string;
  /** The VM's copy of the UEFI code. */
  readonly firmware: string;
  readonly firmwareVars: string;
  /** swtpm chooses this name. */
  readonly tpmState: string;
  readonly generationId: string;
  readonly disksDirectory: string;
  /** Sockets that the VMM makes, and those of ours that it connects to. */
  readonly runDirectory: string;
  readonly qmpSocket: string;
  /** Second monitor, for benchmarks, people and a fault's timer; the runner never uses it. */
  readonly observerSocket: string;
  readonly consoleSocket: string;
  readonly agentSocket: string;
  readonly vncSocket: string;
  readonly tpmSocket: string;
  readonly serialLog: string;
  readonly nbdSocket: string;
  readonly incomingSocket: string;
}

/** Names below a VM's directory. */
export function vmPaths(vmsDirectory: string, vm: VmName): VmPaths {
  const directory = join(vmsDirectory, vm);
  const vault = vaultPaths(directory);
  const run = vault.runDirectory;
  return {
    ...vault,
    spec: join(directory, 'spec.json'),
    identity: join(directory, 'identity.json'),
    guardFile: join(directory, 'guard.json'),
    exitFile: join(directory, 'exit.json'),
    guardSocket: join(directory, 'guard.sock'),
    vmmLog: join(directory, 'vmm.log'),
    volumeLinksLog: join(directory, 'volume-links.log'),
    tpmLog: join(directory, 'swtpm.log'),
    kernel: join(directory, 'kernel'),
    initrd: join(directory, 'initrd'),
    seed: join(directory, 'seed.iso'),
    firmware: join(directory, 'firmware-code.fd'),
    disksDirectory: join(directory, 'disks'),
    firmwareVars: join(directory, 'disks', 'firmware-vars.fd'),
    tpmState: join(directory, 'disks', 'tpm2-00.permall'),
    generationId: join(directory, 'generation-id'),
    qmpSocket: join(run, 'qmp.sock'),
    observerSocket: join(run, 'observer.sock'),
    consoleSocket: join(run, 'console.sock'),
    agentSocket: join(run, 'agent.sock'),
    vncSocket: join(run, 'vnc.sock'),
    tpmSocket: join(run, 'tpm.sock'),
    serialLog: join(run, 'serial.log'),
    nbdSocket: join(run, 'nbd.sock'),
    incomingSocket: join(run, 'incoming.sock'),
  };
}

/** The post-copy journal beside a memory image, see native/session/src/target/journal.rs. */
export const arrivalsPath = (memoryPath: string): string => `${memoryPath}.arrived`;

/** Image of one disk. The suffix does not indicate the format. */
export const diskPath = (paths: VmPaths, disk: string): string =>
  join(paths.disksDirectory, `${disk}.img`);

const identityShape = z.strictObject({
  version: z.literal(1),
  vm: z.string().refine(isVmName),
  uid: z.int().min(1),
  gid: z.int().min(1),
  /** The VMM started last in this directory; null before the first start. */
  incarnation: z
    .string()
    .regex(/^[0-9a-f]{32}$/)
    .nullable(),
  /** Epoch under which the memory image last ran; null before its first instruction. */
  imageStamp: z.int().min(0).nullable(),
  memoryPath: z.string().nullable(),
  role: z.enum(['cold', 'incoming']).nullable(),
});

/** Which VMM and which image live in a VM directory. */
export interface VmIdentity {
  readonly version: 1;
  readonly vm: VmName;
  readonly uid: number;
  readonly gid: number;
  readonly incarnation: Incarnation | null;
  readonly imageStamp: number | null;
  readonly memoryPath: string | null;
  readonly role: 'cold' | 'incoming' | null;
}

/** Null when there is no such file; `host/files` when it is damaged. */
export async function readIdentity(paths: VmPaths): Promise<VmIdentity | null> {
  const read = await readChecked(paths.identity, identityShape);
  if (read === null) return null;
  return {
    ...read,
    vm: vmName(read.vm),
    incarnation: read.incarnation === null ? null : incarnation(read.incarnation),
  };
}

/**
 * Whether a crash left this directory during creation: it has no identity file, and no VMM was ever
 * started from it. False for a damaged identity file and without a directory.
 */
export async function isHalfMade(paths: VmPaths): Promise<boolean> {
  if (await readIdentity(paths).catch(() => 'damaged') !== null) return false;
  return await exists(paths.directory) && !(await exists(paths.vmmLog));
}

const exists = (path: string): Promise<boolean> => access(path).then(() => true, () => false);

/** Durable and atomic. */
export const writeIdentity = (paths: VmPaths, identity: VmIdentity): Promise<void> =>
  writeDurably(paths.identity, `${JSON.stringify(identity)}\n`);

/** Reads the stored spec; null when there is none. That of a locked VM has empty user data. */
export async function readSpec(paths: VmPaths): Promise<VmSpec | null> {
  const spec = await readChecked(paths.spec, vmSpec);
  return spec && withSecrets(paths, spec);
}

/** Durable. Failure: vm/locked. */
export async function storeSpec(paths: VmPaths, spec: VmSpec): Promise<void> {
  await storeSecrets(paths, spec);
  await writeDurably(paths.spec, `${JSON.stringify(withoutSecrets(spec))}\n`);
}

/**
 * Makes the directory of a VM. Failure: vm/exists. The identity file, written last, makes it real.
 */
export async function makeVmDirectory(
  paths: VmPaths,
  spec: VmSpec,
  owner: { readonly uid: number; readonly gid: number; readonly key?: VaultKey | undefined },
): Promise<void> {
  try {
    await mkdir(paths.directory, { mode: 0o710 });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    throw new CodedError('vm/exists', spec.name);
  }
  await chown(paths.directory, 0, owner.gid);
  await chmod(paths.directory, 0o710);
  if (owner.key !== undefined) {
    // A vault without its directory is of an earlier VM.
    await rm(owner.key.folder, { recursive: true, force: true });
    await openVault(paths, owner.key, owner.uid);
    await writeDurably(paths.keyId, owner.key.id);
  }
  for (const own of [...owner.key ? [] : [paths.runDirectory], paths.disksDirectory]) {
    await mkdir(own, { mode: 0o700 });
    await chown(own, owner.uid, owner.gid);
    await chmod(own, 0o700);
  }
  await storeSpec(paths, spec);
}

/** The files of a VM whose VMM is gone. */
export interface VmRemains {
  readonly vm: VmName;
  /** Its guest has run here: more than a copy that was given up. */
  readonly hasRun: boolean;
  readonly memoryPath: string | null;
  readonly encrypted?: true;
  readonly disks: readonly {
    readonly name: string; readonly format: 'raw' | 'qcow2'; readonly path: string;
  }[];
}

/** Null when there is no such VM, or its identity or spec is unreadable. */
export async function remainsOf(paths: VmPaths): Promise<VmRemains | null> {
  const [identity, spec] = await Promise.all([readIdentity(paths), readSpec(paths)])
    .catch(() => [null, null] as const);
  if (identity === null || spec === null) return null;
  return {
    vm: identity.vm, hasRun: identity.imageStamp !== null, memoryPath: identity.memoryPath,
    ...spec.encrypted && { encrypted: true },
    disks: localDisks(spec).map(
      ({ name, format }) => ({ name, format, path: diskPath(paths, name) })),
  };
}

/** Removes a VM's directory with everything in it, durably. */
export async function removeVmDirectory(vmsDirectory: string, paths: VmPaths): Promise<void> {
  await rm(paths.identity, { force: true });
  await dropVault(paths);
  await rm(paths.directory, { recursive: true, force: true });
  await flushDirectory(vmsDirectory);
}

/** Names of the VM directories on this host, whatever state they are in. */
export async function listVmDirectories(vmsDirectory: string): Promise<readonly VmName[]> {
  return (await subdirectories(vmsDirectory)).filter(isVmName);
}
