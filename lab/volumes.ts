/**
 * The lab's volume server, in a namespace of its own: QEMU's storage daemon on a unix socket, and
 * our gate in front of it, which is all that hosts can reach. Both are processes of the lab, so
 * that a fault can end either.
 */
import { mkdirSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { DiskSpec, SharedVolume } from '../contracts/runner.ts';
import { nativeProgram } from '../lib/installation.ts';
import type { TlsMaterial } from '../lib/pki/certificates.ts';
import { requireBuilt } from './installed-files.ts';
import type { Lab } from './lab.ts';
import { storageAddress } from './network/plan.ts';

/** A volume, and the only VM that it belongs to. */
export interface LabVolume {
  readonly name: string;
  readonly vm: string;
  readonly sizeBytes: number;
  /** Default: a new file. */
  readonly backend?: VolumeBackend;
}

/** Starts a volume's storage, and returns what QEMU's storage daemon needs to open it. */
export type VolumeBackend = (lab: Lab, volume: LabVolume) => Promise<{
  /** QEMU's `blockdev` options. */
  readonly source: object;
  readonly environment?: Readonly<Record<string, string>>;
}>;

/** What a spec says of a volume of the lab. */
export const volumeServer: SharedVolume['server'] =
  { name: 'store', address: storageAddress, port: 7500 };
/** The data disk of a guest on a volume of the lab. Pure. */
export const sharedDisk = (
  { name, sizeBytes }: Pick<LabVolume, 'name' | 'sizeBytes'>,
): DiskSpec => ({
  name: 'data', format: 'raw', sizeBytes, sourceImage: null,
  volume: { kind: 'shared', name, server: volumeServer },
});
/** Names of the two processes. */
export const volumeProcesses = { daemon: 'storage', gate: 'volume-gate' } as const;
/** The gate, and the links that host runners start. */
export const volumeProgram = nativeProgram('volume');

const directoryOf = (lab: Lab): string => join(lab.directories.data, 'volumes');
/** The image of a volume, for who looks at it from outside. */
export const volumeImage = (lab: Lab, name: string): string =>
  join(directoryOf(lab), `${name}.img`);

/** Starts server and gate. Without volumes nothing is started. */
export async function startVolumeServer(lab: Lab, { volumes, tls, revokedPath }: {
  readonly volumes: readonly LabVolume[]; readonly tls: TlsMaterial;
  readonly revokedPath: string;
}): Promise<void> {
  if (volumes.length === 0) return;
  requireBuilt(volumeProgram);
  const directory = directoryOf(lab);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const socket = join(directory, 'nbd.sock');
  const images = [];
  const environment: Record<string, string> = {};
  for (const volume of volumes) {
    const path = volumeImage(lab, volume.name);
    writeFileSync(path, '', { mode: 0o600 });
    truncateSync(path, volume.sizeBytes);
    const backend = await volume.backend?.(lab, volume);
    Object.assign(environment, backend?.environment);
    images.push({ name: volume.name, path, ...backend });
  }
  await lab.start({
    name: volumeProcesses.daemon, namespace: lab.plan.storageNamespace, ready: 'none',
    command: storageCommand(socket, images), environment,
  });
  const config = join(directory, 'gate.json');
  writeFileSync(config, JSON.stringify({
    version: 1, listen: { address: storageAddress, port: volumeServer.port },
    tls: { ...tls, revokedPath }, stateDir: directory,
    volumes: volumes.map(({ name, vm }) => ({ name, vm, socket })),
  }), { mode: 0o600 });
  await lab.start({
    name: volumeProcesses.gate, namespace: lab.plan.storageNamespace, ready: 'line',
    command: [volumeProgram, 'gate', '--config', config],
  });
}

/** QEMU's storage daemon that exports raw images by NBD on a unix socket. Pure. */
export const storageCommand = (
  socket: string, images: readonly { name: string; path: string; source?: object }[],
): readonly string[] => [
  'qemu-storage-daemon',
  // Any number of clients: the gate decides which of them may write.
  '--nbd-server', `addr.type=unix,addr.path=${socket},max-connections=0`,
  ...images.flatMap(({ name, path, source = { driver: 'file', filename: path } }) => [
    '--blockdev', JSON.stringify({ ...source, 'node-name': `file-${name}`, discard: 'unmap' }),
    '--export', `type=nbd,id=export-${name},node-name=file-${name},name=${name},writable=on`,
  ]),
];
