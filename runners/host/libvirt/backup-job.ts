/** A pull-mode backup job of libvirt: a snapshot of some disks, served over NBD. */
import { spawn } from 'node:child_process';
import { stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../../contracts/failures.ts';
import { installationRoot, scriptPath } from '../../../lib/installation.ts';
import { takeOrdinaryPriority } from '../../cpu-priority.ts';
import type { DomainDisk, DomainProcess } from './domain-view.ts';
import { errorsIn, refusalOf, scriptOf, virshEnvironment } from './virsh.ts';
import type { Command, Libvirt } from './virsh.ts';

const script = join(installationRoot, 'runners/host/libvirt/backup-job.sh');
const environment = {
  ...virshEnvironment, NODE: process.execPath,
  CANCEL_BACKUP: scriptPath('runners/host/libvirt/cancel-backup.ts'),
};
const closeMsMax = 60_000;
/** The script ends a freeze after 10 s. */
const freezeMsMax = 12_000;
/** The name under which an export shows the blocks to read. */
export const exportedBitmap = 'changes';

export interface JobPlace {
  readonly libvirt: Libvirt;
  readonly uuid: string;
  /** The runner's own, for this domain. */
  readonly directory: string;
  readonly process: DomainProcess;
}

export interface JobOrder {
  /** With `since`, the disk's export shows the changes since that checkpoint. */
  readonly disks: readonly { readonly disk: DomainDisk; readonly since?: string | undefined }[];
  /** Puts the command that begins the job among those that it needs. */
  readonly around: (begin: Command) => readonly Command[];
  readonly freezes: boolean;
  readonly msMax: number;
}

/** Only reads of an `intact` job are from one instant. `full`: its scratch space ran short. */
export type Verdict = 'intact' | 'late' | 'full' | 'lost';

export interface BackupJob {
  /** From `backup-dumpxml`. */
  readonly xml: string;
  /** Why the guest was not frozen although that was ordered. */
  readonly freezeProblem: string | null;
  close(): Promise<Verdict>;
}

export const socketOf = ({ libvirt, process }: JobPlace): string =>
  libvirt.path(`${process.directory}/novacron.sock`);

export const noRoom = ({ process }: JobPlace, advice = ''): CodedError =>
  new CodedError('repository/spool-full', `${process.directory} needs 1 GiB free, 256 MiB for each `
    + `disk, and twice what the guest overwrites during a backup job${advice}`);

const quoted = (text: string): string =>
  `'${text.replace(/[&<>'"]/g, (letter) => `&#${letter.charCodeAt(0)};`)}'`;

/** The script makes the scratch files, with the right owner. */
const backupXml = ({ directory }: DomainProcess, { disks }: JobOrder): string =>
  `<domainbackup mode='pull'>
<server transport='unix' socket=${quoted(`${directory}/novacron.sock`)}/>
<disks>${disks.map(({ disk: { target }, since }) => `
<disk name=${quoted(target)} backup='yes' type='file' ${since === undefined ? "backupmode='full'"
    : `backupmode='incremental' incremental='${since}' exportbitmap='${exportedBitmap}'`}>
<driver type='qcow2'/><scratch file=${quoted(`${directory}/novacron.${target}`)}>
<seclabel model='dac' relabel='no'/></scratch></disk>`).join('')}</disks></domainbackup>`;

function startScript({ libvirt, uuid, directory, process }: JobPlace, words: readonly string[]) {
  const child = spawn('bash',
    [script, libvirt.uri, uuid, directory, libvirt.path(process.directory), ...words],
    { detached: true, env: { ...globalThis.process.env, ...environment } });
  if (child.pid !== undefined) takeOrdinaryPriority(child.pid);
  const [opened, closed] = [Promise.withResolvers<true>(), Promise.withResolvers<Verdict>()];
  const said = { lines: [] as string[], stderr: '', freezeProblem: null as string | null };
  child.stdin.on('error', () => undefined);
  child.stderr.on('data', (text: Buffer) => { said.stderr += String(text); });
  child.on('error', () => closed.resolve('lost')).on('close', () => closed.resolve('lost'));
  const take = (line: string): void => {
    if (line === 'open') opened.resolve(true);
    else if (line.startsWith('closed ')) closed.resolve(line.slice('closed '.length) as Verdict);
    else if (line.startsWith('unfrozen ')) said.freezeProblem ??= line.slice('unfrozen '.length);
    else said.lines.push(line);
  };
  // `readline` also ends a line at U+2028, with which a guest's error could forge the next one.
  let rest = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines) take(line);
  });
  /** The script goes on trying after that. */
  const inTime = async <T>(step: Promise<T>): Promise<T> => {
    const timer = new AbortController();
    return Promise.race([step, sleep(closeMsMax, null, timer).then(() => {
      child.stdin.end();
      throw new CodedError('libvirt/unreachable', 'it neither begins nor ends a backup job');
    })]).finally(() => timer.abort());
  };
  const close = (): Promise<Verdict> => {
    child.stdin.end();
    return inTime(closed.promise);
  };
  return { said, close, begun: () => inTime(Promise.race([opened.promise, closed.promise])) };
}

/** Failures: libvirt/refused, libvirt/unreachable, repository/spool-full. */
export async function openBackupJob(place: JobPlace, order: JobOrder): Promise<BackupJob> {
  const { uuid, directory, process } = place;
  const xmlPath = join(directory, 'backup.xml');
  await writeFile(xmlPath, backupXml(process, order));
  const commands = scriptOf([
    ...order.around(['backup-begin', uuid, '--reuse-external', '--backupxml', xmlPath]),
    ['backup-dumpxml', uuid]]);
  const { said, close, begun } = startScript(place, [
    String(Math.ceil(order.msMax / 1_000)), order.freezes ? 'yes' : 'no', commands,
    ...order.disks.map(({ disk }) => `${disk.target}:${disk.sizeBytes}`)]);
  const outcome = await begun();
  if (outcome === 'full') throw noRoom(place);
  if (outcome !== true) {
    throw refusalOf([errorsIn(said.stderr)[0] ?? (said.stderr.trim() || 'no backup job began')]);
  }
  return { xml: said.lines.join('\n'), close, freezeProblem: said.freezeProblem };
}

/** Ends the job of a script that was killed, and thaws its guest. Waits for one that lives. */
export async function endLeftJob(place: JobPlace): Promise<void> {
  const { said, close } = startScript(place, []);
  await close();
  if (said.stderr !== '') throw refusalOf([said.stderr.trim()]);
}

/** A thaw fails while the domain is paused or libvirt is away, and its script gives up. */
export async function thawIfLeftFrozen(place: JobPlace): Promise<void> {
  const mark = await stat(join(place.directory, 'frozen')).catch(() => null);
  if (mark !== null && Math.abs(Date.now() - mark.mtimeMs) > freezeMsMax) await endLeftJob(place);
}
