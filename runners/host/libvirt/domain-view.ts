/** A domain as libvirt shows it at one moment, with the disks that go into its points. */
import { open, stat } from 'node:fs/promises';
import { readLibvirt } from '../../../client/vm-import/readers/libvirt.ts';
import type { Part } from '../../../client/vm-import/readers/part.ts';
import { parseXml } from '../../../client/vm-import/readers/xml.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { Tracking } from '../../../contracts/libvirt/plan.ts';
import type { LibvirtResidence } from '../../../contracts/libvirt/residence.ts';
import { limits } from '../../../contracts/limits.ts';
import { retryOnError } from '../../../lib/poll.ts';
import { processDirectory } from './process-directories.ts';
import { isRefusal, stateOf, unknownDomain, type DomainState, type Libvirt } from './virsh.ts';

const sectorBytes = 512;

export interface DomainDisk {
  /** Its name in the spec and in a point. */
  readonly name: string;
  /** Its name for libvirt, such as `vda`. */
  readonly target: string;
  readonly format: string;
  readonly sizeBytes: number;
  /** Null unless it is a file or a block device of this host. */
  readonly path: string | null;
  /** libvirt's numbers of its image and the backing images. It never reuses one in a process. */
  readonly layers: readonly number[];
  readonly access: 'own' | 'shared' | 'read-only';
  readonly holdsCheckpoints: boolean;
}

/** The QEMU process of a domain that is not shut off. */
export interface DomainProcess {
  /** Differs after each start, migration, restore and revert. */
  readonly id: string;
  /** Its private directory, by libvirt's path. AppArmor and SELinux let it use files there. */
  readonly directory: string;
  /** The operation that libvirt is busy with, such as `Backup`. */
  readonly job: string | null;
}

export interface DomainView extends DomainState {
  readonly uuid: string;
  readonly name: string;
  readonly process: DomainProcess | null;
  /** As it runs; its definition if it is shut off. */
  readonly xml: string;
  readonly definitionXml: string;
  readonly disks: readonly DomainDisk[];
  /** The targets of the disks that the importer cannot take, and of drives without their medium. */
  readonly lostDisks: readonly string[];
  readonly emptyDrives: readonly string[];
}

export const isWritable = ({ access }: DomainDisk): boolean => access !== 'read-only';

/** No bitmap of this domain sees what another one writes to a shared disk. */
export function trackingOf(disk: DomainDisk, rawDisks: LibvirtResidence['rawDisks']): Tracking {
  if (disk.access !== 'own') return disk.access === 'shared' ? 'comparison' : 'read-only';
  return disk.holdsCheckpoints ? 'checkpoint' : rawDisks === 'bitmaps' ? 'bitmap' : 'comparison';
}

/** The fields of `domstats --block`, by target. */
function blockFacts(stats: string): Map<string | undefined, Record<string, string | undefined>> {
  const fields = [...stats.matchAll(/^[ \t]*block\.(\d+)\.([\w.]+)=(.*)$/gm)];
  return new Map([...Map.groupBy(fields, ([, index]) => index).values()].map((lines) => {
    const facts = Object.fromEntries(lines.map(([, , key = '', value]) => [key, value]));
    return [facts['name'], facts];
  }));
}

/**
 * Whether a qcow2 image must do without checkpoints: version 2 cannot store a bitmap, and QEMU
 * refuses to revert to an internal snapshot while the image has one.
 */
export async function refusesBitmaps(path: string | null): Promise<boolean> {
  const file = path === null ? null : await open(path).catch(() => null);
  if (file === null) return false;
  const { buffer } = await file.read(Buffer.alloc(64), 0, 64, 0).finally(() => file.close());
  const [version, snapshotCount] = [buffer.readUInt32BE(4), buffer.readUInt32BE(60)];
  return version === 2 || snapshotCount > 0;
}

function layersOf(disk: Part): number[] {
  const layers = [disk.peek('source/@index')];
  for (let store = disk.at('backingStore'); store.exists; store = store.at('backingStore')) {
    layers.push(store.peek('@index'));
  }
  return layers.flatMap((index) => (index === undefined ? [] : Number(index)));
}

async function pathOf(libvirt: Libvirt, source: Part): Promise<string | null> {
  const [pool, volume = ''] = [source.peek('@pool'), source.peek('@volume')];
  const path = source.peek('@file') ?? source.peek('@dev')
    ?? (pool && (await libvirt.virsh(['vol-path', '--pool', pool, '--vol', volume])).trim());
  return path?.startsWith('/') ? libvirt.path(path) : null;
}

async function diskOf(libvirt: Libvirt, disk: Part, sizeBytes: number): Promise<DomainDisk> {
  const path = await pathOf(libvirt, disk.at('source'));
  const format = disk.peek('driver/@type') ?? 'raw';
  const isReadOnly = disk.at('readonly').exists || disk.peek('@device') === 'cdrom';
  return {
    name: disk.title ?? '', target: disk.peek('target/@dev') ?? '', format, path,
    sizeBytes: Math.ceil(sizeBytes / sectorBytes) * sectorBytes, layers: layersOf(disk),
    access: isReadOnly ? 'read-only' : disk.at('shareable').exists ? 'shared' : 'own',
    holdsCheckpoints: format === 'qcow2' && !isReadOnly && !await refusesBitmaps(path),
  };
}

async function disksOf(libvirt: Libvirt, domain: Part, stats: string) {
  // The importer gives each disk that it keeps its name as a title.
  const kept = readLibvirt(domain).drives.slice(0, limits.diskCountMax).map(({ name }) => name);
  const facts = blockFacts(stats);
  const found: { disks: DomainDisk[]; lostDisks: string[]; emptyDrives: string[] } =
    { disks: [], lostDisks: [], emptyDrives: [] };
  for (const disk of domain.at('devices').all('disk')) {
    const target = disk.peek('target/@dev') ?? '';
    const isDrive = ['cdrom', 'floppy'].includes(disk.peek('@device') ?? 'disk');
    const sizeBytes = Number(facts.get(target)?.['capacity'] ?? 0);
    if (!kept.includes(disk.title ?? '')) {
      if (!isDrive) found.lostDisks.push(target);
    } else if (sizeBytes > 0) found.disks.push(await diskOf(libvirt, disk, sizeBytes));
    else if (isDrive) found.emptyDrives.push(disk.title ?? '');
    else throw new CodedError('libvirt/refused', `it does not tell the size of the disk ${target}`);
  }
  return found;
}

const startsOrStops = (): CodedError =>
  new CodedError('libvirt/refused', 'the domain starts or stops');

async function processOf(libvirt: Libvirt, domain: Part, jobInfo: string) {
  const number = domain.peek('@id');
  if (number === undefined) return null;
  if (jobInfo === '') throw startsOrStops();
  const directory = await processDirectory(libvirt, number, domain.peek('name') ?? '');
  const { ino, mtimeNs } = await stat(libvirt.path(`${directory}/monitor.sock`), { bigint: true })
    .catch(() => { throw startsOrStops(); });
  const blockJob = domain.descendants('mirror').length > 0 ? 'block copy or commit' : null;
  const job = /^Job type: +None/m.test(jobInfo) ? blockJob
    : /^Operation: +(\S.*)/m.exec(jobInfo)?.[1]?.trimEnd() ?? 'unknown';
  return { id: `${number}:${ino}:${mtimeNs}`, directory, job };
}

/**
 * `domjobinfo` fails while a backup job, also another tool's, is being set up. If libvirtd crashes
 * meanwhile, the job stays in that state.
 */
const whileBackupBegins = {
  timeoutMs: 10_000, intervalMs: 100,
  isTransient: (error: unknown): boolean => isRefusal(error, /backup job data missing/),
};

async function ask(libvirt: Libvirt, uuid: string): Promise<string[]> {
  const isOff = /domain is not running/;
  // First and alone: `domstats` can crash QEMU while it formats the files of another tool's job.
  await libvirt.script([['domjobinfo', uuid]], isOff);
  return libvirt.script([
    ['domstate', uuid, '--reason'], ['dumpxml', uuid, '--security-info'],
    ['dumpxml', uuid, '--security-info', '--inactive'], ['domstats', uuid, '--block'],
    ['domjobinfo', uuid],
  ], isOff);
}

/** Null for an unknown domain. Failures: those of `virsh`, libvirt/job-stuck, input/invalid. */
export async function observeDomain(libvirt: Libvirt, uuid: string): Promise<DomainView | null> {
  const asked = retryOnError(() => ask(libvirt, uuid), whileBackupBegins);
  const answers = await asked.catch((error: unknown) => {
    if (isRefusal(error, unknownDomain)) return null;
    if (!whileBackupBegins.isTransient(error)) throw error;
    throw new CodedError('libvirt/job-stuck', `for ${whileBackupBegins.timeoutMs / 1_000} s, `
      + `\`virsh domjobinfo ${uuid}\` has answered "backup job data missing"`);
  });
  if (answers === null) return null;
  const [state = '', xml = '', definitionXml = '', stats = '', jobInfo = ''] = answers;
  const domain = parseXml(xml);
  return {
    ...stateOf(state), uuid, name: domain.peek('name') ?? '', xml, definitionXml,
    process: await processOf(libvirt, domain, jobInfo), ...await disksOf(libvirt, domain, stats),
  };
}

/** Equal for two views if a point of the one's disks is also one of the other's. */
export const layoutOf = ({ process, disks }: DomainView): string =>
  JSON.stringify([process?.id, disks]);
