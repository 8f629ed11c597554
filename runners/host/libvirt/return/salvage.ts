/** Stores what the domain of an old copy has beyond its branch's last point. */
import { existsSync, statSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../../../contracts/failures.ts';
import type { VmName } from '../../../../contracts/identity.ts';
import { domainFiles } from '../../../../contracts/libvirt/points.ts';
import { branchName, type Point } from '../../../../contracts/recovery/repository.ts';
import { pointText } from '../../../../contracts/recovery/restore.ts';
import type { Repository } from '../../../../lib/repository/repository.ts';
import { runProgram } from '../../../hypervisor/run-program.ts';
import type { HostContext } from '../../host-context.ts';
import { accepted } from '../../recovery/replication/capture-session.ts';
import type { GuardRecord } from '../fencing/guard-files.ts';
import { domainDirectory } from '../virsh.ts';
import type { Domain, DomainParts } from './domain.ts';

export const returnPrefix = 'return-';

/** Runs `use` with a folder that is removed afterwards. */
export async function withFolder<T>(
  { config }: HostContext, vm: VmName, use: (folder: string) => Promise<T>,
): Promise<T> {
  await mkdir(domainDirectory(config.stateDir, vm), { recursive: true });
  const folder = await mkdtemp(join(domainDirectory(config.stateDir, vm), returnPrefix));
  return use(folder).finally(() => rm(folder, { recursive: true, force: true }));
}

export const qemuImg = ({ config }: HostContext, ...words: string[]): Promise<string> =>
  runProgram([...config.qemuImg, ...words],
    { failure: 'host/files', environment: config.qemu.environment, timeoutMs: 0 });

/** The existing files that a failback would overwrite. */
export const writablePaths = ({ disks, stateFiles }: DomainParts): string[] =>
  [...[...disks.values()].filter(({ access }) => access === 'own'), ...stateFiles.values()]
    .map(({ path }) => path).filter((path) => existsSync(path));

/** A stamp changes when its file is written or replaced. A block device shows neither. */
export const stampsOf = (paths: readonly string[]): string[] => paths.flatMap((path) => {
  const found = statSync(path, { bigint: true });
  return found.isFile() ? `${path} ${found.ino} ${found.size} ${found.mtimeNs}` : [];
});

/** The files that may hold writes which the repository lacks. */
export const unsavedPaths = (parts: DomainParts, record: GuardRecord | null): string[] =>
  writablePaths(parts).filter((path) =>
    !stampsOf([path]).some((stamp) => record?.savedStamps.includes(stamp)));

/** Saves a point's side files in `folder`, and returns their paths by name. */
export async function saveFiles(
  store: Repository, { vm, branch, sequence, files }: Point, folder: string,
): Promise<Record<string, string>> {
  const reader = await store.openPoint({ vm, branch, sequence });
  const paths =
    Object.fromEntries(Object.keys(files).map((name, at) => [name, join(folder, `${at}`)]));
  try {
    for (const [name, path] of Object.entries(paths)) await reader.saveFile({ name, path });
  } finally {
    await reader.close();
  }
  return paths;
}

/**
 * Writes the salvage to a branch of its own, with excluded disks, and returns the stamps of the
 * files. Null if nothing was saved. The last point says where the files of a transient domain are.
 */
export function salvage(
  context: HostContext, domain: Domain, { vm, epoch, history }: GuardRecord,
): Promise<string[] | null> {
  const { host, replication, log } = context;
  return withFolder(context, vm, async (folder) => {
    const store = await replication.openRepository(history.repository, history.id);
    const [last] = await store.listPoints({ vm: history.id, branch: history.branch, countMax: 1 });
    // A failback then salvages the files against the point that it brings.
    if (last === undefined) return null;
    const files = await saveFiles(store, last, folder);
    const known = files[domainFiles.definition];
    const xml = await domain.facts() !== null ? await domain.libvirt.xml(domain.uuid, 'inactive')
      : known && await readFile(known, 'utf8');
    if (xml === undefined) return null;
    const parts = await domain.parts(xml);
    const paths = writablePaths(parts);
    if (paths.length === 0) return null;
    if (await domain.isActive()) throw new CodedError('libvirt/not-off', `${vm} is running`);
    const stamps = stampsOf(paths);
    delete files[domainFiles.running];
    await writeFile(files[domainFiles.definition] = join(folder, 'xml'), xml);
    for (const [name, { path, format }] of parts.stateFiles) {
      if (!paths.includes(path)) continue;
      files[name] = join(folder, name);
      // qemu-img would pad the TPM's state to whole sectors.
      await (format === 'raw' ? writeFile(files[name], await readFile(path))
        : qemuImg(context, 'convert', '-f', format, '-O', 'raw', path, files[name]));
    }
    const { writer } = accepted(await store.openWriter({
      vm: history.id, branch: branchName(epoch, `salvage-${host}`), epoch, salvage: true,
      parent: { vm: last.vm, branch: last.branch, sequence: last.sequence },
      details: { host }, spoolDirectory: folder,
    }));
    try {
      for (const [disk, source] of parts.disks) {
        if (!paths.includes(source.path)) continue;
        await writer.capture({ disk, source, bitmap: null, upload: true });
      }
      const times = await Promise.all(paths.map(async (path) => (await stat(path)).mtimeMs));
      const { point } = accepted(await writer.commit({
        capturedAtMs: Math.round(Math.max(last.capturedAtMs, ...times)), spec: last.spec,
        consistency: 'crash', details: { host }, files,
      }));
      log.warn({ vm, point: pointText(point), changedBytes: point.changedBytes },
        'the unreplicated writes of the old copy are saved');
    } finally {
      await writer.close();
    }
    return stamps;
  });
}
