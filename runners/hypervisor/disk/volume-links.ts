/**
 * A VM's links to its shared volumes: one process per disk (native/volume, `link`), which outlives
 * this runner like the VMM. Starts, stops and restarts them. They read their epoch from a file that
 * the gates write.
 */
import { spawn } from 'node:child_process';
import { access, open, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import { identityUri, type VmName } from '../../../contracts/identity.ts';
import { sharedDisks, type VmSpec } from '../../../contracts/runner.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { signalProcess } from '../../../lib/signal.ts';
import { readChecked, writeDurably } from '../durable-file.ts';
import { processStartTime } from '../guard-process.ts';
import type { VmPaths } from '../vm-directory.ts';

/** Settings for every link on this host. */
export interface VolumeLinkConfig {
  readonly command: readonly string[];
  readonly tls: {
    readonly certPath: string; readonly keyPath: string; readonly caPath: string;
    readonly revokedPath: string;
  };
}

/** From exec to a socket that the VMM may connect to; slow on a loaded machine. */
const readyMsMax = 10_000;
const pollEveryMs = 10;
const recordSuffix = '.link.json';

/** Where the VMM connects for a disk. */
export const volumeSocket = (paths: VmPaths, disk: string): string =>
  join(paths.runDirectory, `volume-${disk}.sock`);
const recordPath = (paths: VmPaths, disk: string): string =>
  join(paths.directory, `${disk}${recordSuffix}`);
const epochPath = (paths: VmPaths): string => join(paths.directory, 'volume-epoch');

const recordShape = z.strictObject({
  version: z.literal(1), pid: z.int().min(2), startTime: z.int().min(0),
});

/**
 * Links connect under this epoch from now on, or only to read; the connections they have stay as
 * they are.
 */
export const keepVolumeEpoch = (paths: VmPaths, epoch: number | 'view'): Promise<void> =>
  writeDurably(epochPath(paths), `${epoch}\n`);

interface Links {
  readonly config: VolumeLinkConfig | null;
  readonly vm: VmName;
  readonly spec: VmSpec;
  readonly paths: VmPaths;
  /** The VM's user, to whom the sockets are given. */
  readonly uid: number;
}

/**
 * Starts the links of a VM whose VMM is about to start; those of a former one end. Nothing happens
 * for a VM without shared volumes. Failures: preflight/volume, vm/start-failed.
 */
export async function startLinks(links: Links): Promise<void> {
  await endLinks(links.paths);
  for (const { name } of sharedDisks(links.spec)) await startLink(links, name);
}

/** Restarts links that died under a live VMM; returns the names of their disks. */
export async function mendLinks(links: Links): Promise<readonly string[]> {
  const mended: string[] = [];
  for (const { name } of sharedDisks(links.spec)) {
    if (await livingPid(recordPath(links.paths, name)) !== null) continue;
    await startLink(links, name);
    mended.push(name);
  }
  return mended;
}

/** Has `endLinks` end another process that serves the VMM, too. */
export const recordSideProcess = async (paths: VmPaths, name: string, pid: number): Promise<void> =>
  writeDurably(recordPath(paths, name),
    JSON.stringify({ version: 1, pid, startTime: await processStartTime(pid) }));

/** Ends all links below a VM's directory. Idempotent; also where there is no such directory. */
export async function endLinks(paths: VmPaths): Promise<void> {
  const names = await readdir(paths.directory).catch((): string[] => []);
  for (const name of names.filter((one) => one.endsWith(recordSuffix))) {
    const record = join(paths.directory, name);
    const pid = await livingPid(record);
    // Without its record it ends by itself, too.
    await rm(record, { force: true });
    if (pid !== null) signalProcess(pid, 'SIGKILL');
  }
}

async function livingPid(record: string): Promise<number | null> {
  const known = await readChecked(record, recordShape).catch(() => null);
  if (known === null) return null;
  return await processStartTime(known.pid) === known.startTime ? known.pid : null;
}

async function startLink({ config, vm, spec, paths, uid }: Links, disk: string): Promise<void> {
  const volume = sharedDisks(spec).find(({ name }) => name === disk)?.volume;
  if (config === null || volume === undefined) {
    throw new CodedError('preflight/volume', 'this host has no volumePath in its configuration');
  }
  const record = recordPath(paths, disk);
  const configPath = join(paths.directory, `${disk}.link-config.json`);
  await rm(record, { force: true });
  await writeDurably(configPath, `${JSON.stringify({
    version: 1, vm, volume: volume.name, uid, tls: config.tls,
    server: { address: volume.server.address, port: volume.server.port },
    serverIdentity: identityUri({ role: 'volume', name: volume.server.name }),
    socket: volumeSocket(paths, disk), epochPath: epochPath(paths), recordPath: record,
  })}\n`);
  const [program = '', ...before] = config.command;
  const log = await open(paths.volumeLinksLog, 'a', 0o600);
  let ended: string | null = null;
  try {
    const child = spawn(program, [...before, 'link', '--config', configPath], {
      stdio: ['ignore', log.fd, log.fd], detached: true, cwd: '/',
      env: { PATH: process.env['PATH'] ?? '/usr/bin:/bin' },
    });
    child.once('error', (error) => { ended = error.message; });
    child.once('exit', (code, signal) => { ended = `exit ${code ?? signal}`; });
    child.unref();
  } finally {
    await log.close();
  }
  // The link writes its record last, after it has opened the socket.
  const isReady = await pollUntil(
    () => ended !== null || access(record).then(() => true, () => false),
    { timeoutMs: readyMsMax, intervalMs: pollEveryMs });
  if (isReady && ended === null) return;
  throw new CodedError('vm/start-failed', `the link of disk ${disk}: ${ended ?? 'not ready'}`);
}
