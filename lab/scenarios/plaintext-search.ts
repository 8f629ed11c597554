/**
 * Searches what hosts and a repository hold on disk for what an encrypted VM has written. The same
 * search must find what an unencrypted VM has written, or it proves nothing.
 */
import { randomBytes } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { NovaCron } from '../../client/index.ts';
import { CodedError } from '../../contracts/failures.ts';
import { retryOnError } from '../../lib/poll.ts';
import { runCommand } from '../command.ts';
import { hostStateDirectory, imageDirectory } from '../compose.ts';
import { placeGuestImage } from '../guest-image.ts';
import type { Lab } from '../lab.ts';
import { labNetworks } from '../network/plan.ts';
import { commandIn } from '../processes.ts';

const bootMsMax = 240_000;
/** Of the two VMs' addresses. */
const octets = [201, 202];

export const newMarker = (): string => `marker${randomBytes(12).toString('hex')}`;

async function markersIn(path: string, markers: readonly string[]): Promise<string[]> {
  const found = new Set<string>();
  const overlapBytes = Math.max(...markers.map(({ length }) => length));
  let tail = Buffer.alloc(0);
  try {
    for await (const chunk of createReadStream(path, { highWaterMark: 1 << 20 })) {
      const bytes = Buffer.concat([tail, chunk as Buffer]);
      for (const marker of markers) if (bytes.includes(marker)) found.add(marker);
      tail = bytes.subarray(-overlapBytes);
    }
  } catch (error) {
    // The runners go on working.
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
  }
  return [...found];
}

/** Follows no link: those of an encrypted VM lead into memory. */
async function filesBelow(folder: string): Promise<string[]> {
  const entries = await readdir(folder, { withFileTypes: true })
    .catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return [];
      throw error;
    });
  return (await Promise.all(entries.map(async (entry) => {
    const path = join(folder, entry.name);
    return entry.isDirectory() ? filesBelow(path) : entry.isFile() ? [path] : [];
  }))).flat();
}

/** For each marker, the files that have it: of the hosts' state and logs, and below `folders`. */
export async function filesWithMarkers(
  lab: Lab, markers: readonly string[], folders: readonly string[],
): Promise<string[][]> {
  const { hosts } = lab.plan;
  const below = await Promise.all(
    [...hosts.map((host) => hostStateDirectory(lab, host)), ...folders].map(filesBelow));
  const files = markers.map((): string[] => []);
  for (const path of [...below.flat(), ...hosts.map(({ name }) => lab.logPath(`host-${name}`))]) {
    for (const marker of await markersIn(path, markers)) files[markers.indexOf(marker)]?.push(path);
  }
  return files;
}

/** Redis has the value on its disk before it answers. Its warning puts it on the console, too. */
async function writeMarker(lab: Lab, address: string, marker: string): Promise<void> {
  await retryOnError(async () => {
    const said = await runCommand(
      commandIn(lab.plan.clientNamespace, ['busybox', 'nc', '-w', '3', address, '6379']), {
        input: `SET marker ${marker}\r\nEVAL "redis.log(redis.LOG_WARNING, '${marker}')" 0\r\n`
          + 'QUIT\r\n',
        timeoutMs: 30_000,
      });
    if (!said.startsWith('+OK')) throw new Error(`Redis at ${address} answered: ${said}`);
  }, { timeoutMs: bootMsMax, intervalMs: 500 });
}

export interface PlaintextSearch {
  /** With two hosts or more; with `baselines: true`, those are searched too. */
  readonly lab: Lab;
  readonly client: NovaCron;
  /** A repository that has been added, and the folder that holds its objects. */
  readonly repository: { readonly name: string; readonly folder: string };
}

export interface PlaintextResult {
  /** The number of files with the encrypted VM's marker. */
  readonly plaintextFound: number;
  readonly files: readonly string[];
  /** Those with the unencrypted VM's marker; never empty. */
  readonly controlFiles: readonly string[];
}

/**
 * Runs the VMs `secret` and `public`: each writes a marker, is protected, migrates from the first
 * host to the second, and is stopped. They are left stopped.
 */
export async function searchForPlaintext(
  { lab, client, repository }: PlaintextSearch,
): Promise<PlaintextResult> {
  const { kernel, initrd, kernelCommandLine } = placeGuestImage(imageDirectory(lab));
  const markers = octets.map(newMarker);
  await Promise.all(['secret', 'public'].map(async (name, index) => {
    const address = `${labNetworks.vmSegment}.${octets[index]}`;
    const commandLine = `${kernelCommandLine} novacron.ip=${address}/24 novacron.pattern=1M`;
    await client.vms.create({
      name, encrypted: index === 0, memory: '128M', disks: [{ size: '64M', format: 'qcow2' }],
      nics: [{ address: `${address}/24` }], boot: { kernel, initrd, commandLine },
    }, { host: lab.host(1).name });
    await client.protections.protect(name, { to: repository.name });
    await writeMarker(lab, address, markers[index] ?? '');
    await client.migrate(name, { to: lab.host(2).name, downtimeBudget: '2s' });
    await writeMarker(lab, address, markers[index] ?? '');
    await client.vms.stop(name);
  }));
  const [files = [], controlFiles = []] = await filesWithMarkers(lab, markers, [repository.folder]);
  if (controlFiles.length > 0) return { plaintextFound: files.length, files, controlFiles };
  throw new CodedError('internal', 'the search does not find the marker of the unencrypted VM');
}
