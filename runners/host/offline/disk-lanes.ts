/**
 * Both ends of the data plane's session for a stopped VM's disks. It compresses and paces them, and
 * skips the blocks that the target holds, as for a running VM. Every file counts as a raw image.
 *
 *     NbdWriter ─► source session ═ lanes ═► target session ─► qemu-nbd ─► file
 */
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { identityUri, type HostName } from '../../../contracts/identity.ts';
import { defaultPolicy } from '../../../contracts/migration.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { Switch } from '../../../contracts/rollout/flags.ts';
import { localDisks, type VmSpec } from '../../../contracts/runner.ts';
import { openExport } from '../../../lib/repository/disk-source.ts';
import type { DiskEndpoint, SourceSession } from '../../data-plane/sessions.ts';
import { diskPath } from '../../hypervisor/vm-directory.ts';
import type { HostContext } from '../host-context.ts';
import { Route } from '../outgoing/route.ts';
import { NbdWriter } from './nbd-writer.ts';

const memoryBytes = 4096;

export interface Copy {
  readonly entry: VmEntry;
  readonly spec: VmSpec;
  /** Takes all that is opened, also if a later step fails. */
  readonly cleanUp: AsyncDisposableStack;
}

export interface DiskLanes {
  readonly session: SourceSession;
  /** In the order of `filesOf`, which begins with the disks. */
  readonly writers: readonly NbdWriter[];
}

/** A session needs a memory file, so it gets one page that is never sent. */
async function withoutGuest({ hypervisor }: HostContext, { entry, cleanUp }: Copy) {
  const { directory, incomingSocket } = hypervisor.paths(entry.vm);
  const memoryPath = join(directory, 'no-memory');
  await writeFile(memoryPath, Buffer.alloc(memoryBytes));
  cleanUp.defer(() => rm(memoryPath, { force: true }));
  return {
    migration: String(entry.migration), epoch: entry.epoch, memoryPath, memoryBytes,
    vmmPid: process.pid, deviceStateSocket: incomingSocket, balloon: false, rdma: null,
    exactness: 'off', planted: null,
  } as const;
}

/** Target: lets the source write the disks until the clean-up, which ends every writer. */
export async function expectDiskLanes(
  context: HostContext, copy: Copy,
  { source, uid, adopted }: { source: HostName; uid: number; adopted: boolean },
): Promise<void> {
  const { entry, spec, cleanUp } = copy;
  const disks: DiskEndpoint[] = [];
  for (const { name } of localDisks(spec)) {
    const path = diskPath(context.hypervisor.paths(entry.vm), name);
    const { socketPath, exportName, close } =
      await openExport({ path, format: 'raw', uid }, 'write');
    cleanUp.defer(close);
    disks.push({ nbdSocket: socketPath, exportName });
  }
  const session = context.lanes.expect({
    ...await withoutGuest(context, copy), disks, adopted, postCopyAllowed: false, pageGroup: null,
    sourceIdentity: identityUri({ role: 'host', name: source }),
  });
  cleanUp.defer(() => session.close());
}

/** Source: returns once the target has listed the blocks that it holds. */
export async function openDiskLanes(
  context: HostContext, copy: Copy, signal: AbortSignal,
  { target, ...endpoint }: { target: HostName; laneAddress: string; lanePort: number },
): Promise<DiskLanes> {
  const { entry, spec, cleanUp } = copy;
  const route = new Route(context, { target, endpoint });
  const isOn = (name: Switch): boolean => !route.switchedOff.includes(name);
  const { directory } = context.hypervisor.paths(entry.vm);
  const disks = localDisks(spec).map((_, index) => ({ socket: join(directory, `${index}.sock`) }));
  const session = context.engine.openSource({
    ...await withoutGuest(context, copy), ...route.lanes(), disks, laneCount: 1, socketUid: null,
    bandwidthBytesPerSecond: 0, postCopy: false, offersPages: false, pathMode: null,
    downtimeBudgetMs: defaultPolicy.downtimeBudgetMs, deadlineMs: defaultPolicy.deadlineMs,
  });
  cleanUp.defer(() => session.close());
  signal.throwIfAborted();
  signal.addEventListener('abort', () => void session.abort().catch(() => undefined));
  session.setEncoding(isOn('encoding') ? 'auto' : 'none');
  session.agree({
    packedDisks: isOn('packed-disks'), renewableDisks: isOn('renewable-disks'),
    prefixes: isOn('prefixes'), shortLists: false, listFiller: false, filler: false,
  });
  await session.connect();
  const writers = disks.map(({ socket }) =>
    cleanUp.adopt(new NbdWriter(socket), (writer) => writer.close()));
  await Promise.all(writers.map((writer) => writer.open()));
  return { session, writers };
}
