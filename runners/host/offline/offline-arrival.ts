/**
 * The target's side of an offline migration: writes the VM's files, reads them back, and proposes
 * Ready and Commit. The ledger compares the digest with the source's.
 *
 * An interrupted copy stays for the next attempt of the same migration, during which the source's
 * files cannot change. It has no identity file, so the orphan sweep removes it after an abort.
 */
import { constants } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { CodedError } from '../../../contracts/failures.ts';
import type { HostName, MigrationId, VmName } from '../../../contracts/identity.ts';
import { rethrowOutdatedLedger } from '../../../contracts/outdated-ledger.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { VmPaths } from '../../hypervisor/vm-directory.ts';
import { writeSparse } from '../file-transfer.ts';
import type { HostContext } from '../host-context.ts';
import { withIsolationOf } from '../incoming/source-claims.ts';
import { proposeUntilAnswered, readEntry } from '../migration/ledger-steps.ts';
import type { VmOperations } from '../vm/vm-operations.ts';
import { requireFileSizes, requireStandaloneDisks } from './arrival-checks.ts';
import { expectDiskLanes } from './disk-lanes.ts';
import { isOpenOffline, offlineRecord, type FileLink, type Offer } from './file-link.ts';
import { FilesDigest, filesOf, mapFiles, openRegular, readBlocks } from './vm-files.ts';

/** Returns the entry if the ledger sends this VM from `source` to this host, else throws. */
export async function expectedEntry(
  { world, host }: HostContext, { spec, migration }: Offer, source: HostName,
): Promise<VmEntry> {
  const entry = await readEntry(world, spec.name as VmName);
  if (isOpenOffline(entry, migration) && entry.owner === source && entry.target === host) {
    return entry;
  }
  throw new CodedError('ownership/refused', `${migration} is not open from ${source} to ${host}`);
}

/** Receives a VM and returns once this host owns it. The caller holds the VM's mutex. */
export async function receiveVm(
  context: HostContext, vms: VmOperations,
  { link, offer, source }: { link: FileLink; offer: Offer; source: HostName },
): Promise<void> {
  const { hypervisor, world, baselines } = context;
  const entry = await expectedEntry(context, offer, source);
  const { vm, epoch } = entry;
  const migration = offer.migration as MigrationId;
  const wasBegun = (await context.readNote(vm))?.migration === migration;
  // A complete copy is never rewritten: an earlier runner's Commit for it may be in flight.
  const isHeld = wasBegun && (await hypervisor.look(vm)).runState === 'stopped';
  if (!wasBegun) {
    await vms.retire(vm);
    await baselines.makeRoom(vm, { memoryBytes: 0, diskBytes: offer.dataBytes });
    await world.note(
      vm, { version: 1, migration, side: 'target', epoch, peer: source, stage: 'open' });
  }
  if (isHeld) {
    await link.send({ kind: 'held' });
  } else {
    await hypervisor.createVm(withIsolationOf(entry.spec, offer.spec), {
      origin: entry,
      resumes: wasBegun,
      fill: (home) => writeFiles(context, { link, offer, source, entry, wasBegun }, home),
      mayResume: async (error) => error instanceof CodedError && error.code === 'link/lost'
        && isOpenOffline(await readEntry(world, vm), migration),
    });
  }
  const record = offlineRecord(world, entry, await readBack(context, offer, link));
  if (record.digest !== (await expectedEntry(context, offer, source)).quiesced?.digest) {
    throw new CodedError('disk/mirror', `the copy of ${vm} on ${context.host} differs`);
  }
  const verdict = await proposeUntilAnswered(world, [
    { kind: 'ready', vm, migration, epoch, record },
    { kind: 'commit', vm, migration, epoch, offline: true },
  ]).catch(rethrowOutdatedLedger('migrating stopped VMs'));
  if (!verdict.accepted) throw new CodedError(verdict.code, verdict.reason);
  await world.note(vm, null);
}

interface Arrival {
  readonly link: FileLink;
  readonly offer: Offer;
  readonly source: HostName;
  readonly entry: VmEntry;
  readonly wasBegun: boolean;
}

/** Takes blocks until the source's `end`. Then the files are durable and have no other writer. */
async function writeFiles(
  context: HostContext, { link, offer, source, entry, wasBegun }: Arrival,
  { paths, uid }: { paths: VmPaths; uid: number },
): Promise<void> {
  const { spec, fileSizes } = offer;
  requireFileSizes(paths, spec, fileSizes);
  const files: FileHandle[] = [];
  const cleanUp = new AsyncDisposableStack();
  try {
    for (const [index, { path, isWritable }] of filesOf(paths, spec).entries()) {
      const file = await openRegular(path, constants.O_WRONLY | constants.O_CREAT);
      files.push(file);
      await file.chown(isWritable ? uid : 0, uid);
      await file.chmod(isWritable ? 0o600 : 0o640);
      await file.truncate(fileSizes[index]);
    }
    const hasLanes = offer.lanes === true && await expectDiskLanes(
      context, { entry, spec, cleanUp }, { source, uid, adopted: wasBegun },
    ).then(() => true, (error: unknown) => {
      context.log.warn({ vm: entry.vm, error: String(error) }, 'the disks come without lanes');
      return false;
    });
    await link.send({ kind: 'send', lanePort: hasLanes ? context.facts.lanePort : undefined });
    for (let block = await link.next(); block.kind === 'block'; block = await link.next()) {
      const { fileIndex, offset, data } = block;
      const file = files[fileIndex];
      if (file === undefined || offset + data.length > (fileSizes[fileIndex] ?? 0)) {
        throw new CodedError('link/refused', 'a block lies outside the offered files');
      }
      await writeSparse(file, data, offset);
    }
    await cleanUp.disposeAsync();
    await requireStandaloneDisks(paths, spec);
    for (const file of files) await file.sync();
  } finally {
    await cleanUp.disposeAsync();
    await Promise.all(files.map((file) => file.close()));
  }
}

/** Returns the digest of the written files. Stops if the source closes the link, as on a cancel. */
async function readBack(
  { hypervisor, config }: HostContext, { spec }: Offer, link: FileLink,
): Promise<string> {
  const closed = new AbortController();
  link.next().catch((error: unknown) => closed.abort(error));
  const files = await mapFiles(filesOf(hypervisor.paths(spec.name as VmName), spec), config);
  const digest = new FilesDigest(files);
  for await (const block of readBlocks(files)) {
    closed.signal.throwIfAborted();
    digest.add(block);
  }
  return digest.hex();
}
