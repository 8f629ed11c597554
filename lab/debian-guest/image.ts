/**
 * The disk of the Debian guest, made like a cloud image: GPT, GRUB for BIOS and UEFI, systemd,
 * cloud-init (NoCloud), sshd, the QEMU guest agent, Redis and the witness. It is built on first use
 * and cached under a digest of its inputs.
 */
import { spawn } from 'node:child_process';
import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { chmod, copyFile, rename } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { createInterface } from 'node:readline';
import { CodedError } from '../../contracts/failures.ts';
import { cacheDirectory, installationRoot, nativeProgram } from '../../lib/installation.ts';
import { requireBuilt } from '../installed-files.ts';

/** Virtual size of the image (build.sh). cloud-init grows the root partition of a larger disk. */
export const debianImageBytes = 2 * 2 ** 30;

const folder = join(cacheDirectory, 'debian-guest');
const script = (name: string): string => join(installationRoot, 'lab/debian-guest', name);
const heartbeatMs = 30_000;

type OnProgress = (text: string) => void;

/**
 * flock admits one build at a time. The namespaces take mmdebstrap's mounts and processes with them
 * when the build ends, and the parent-death signal ends it with this process, even after SIGKILL.
 */
const isolation = [
  '--pdeathsig=KILL', 'flock', '--no-fork', 'lock',
  'unshare', '--mount', '--pid', '--mount-proc', '--kill-child',
];

async function build(witness: string, output: string, onProgress: OnProgress): Promise<void> {
  const log = join(folder, 'build.log');
  mkdirSync(folder, { recursive: true });
  onProgress(`building the Debian image, which takes a few minutes once (log: ${log})`);
  const child = spawn('setpriv', [...isolation, 'sh', script('build.sh'), witness, output],
    { cwd: folder, stdio: ['ignore', 'pipe', 'inherit'] });
  let step = 'waiting for another build of the image';
  createInterface({ input: child.stdout }).on('line', (line) => onProgress(step = line));
  const heartbeat = setInterval(() => onProgress(`still ${step}`), heartbeatMs);
  const [status] = await once(child, 'close').finally(() => clearInterval(heartbeat));
  if (status === 0) return;
  const tail = existsSync(log) ? readFileSync(log, 'utf8').trim().split('\n').slice(-8) : [];
  throw new CodedError('internal', [
    'building the Debian image failed. It needs root, access to a Debian mirror and 2 GB of free '
    + `space in ${folder}. The end of ${log}:`, ...tail].join('\n'));
}

async function cachedImage(onProgress: OnProgress): Promise<string> {
  const witness = requireBuilt(nativeProgram('witness'));
  const digest = createHash('sha256');
  for (const input of [script('build.sh'), script('configure.sh'), witness]) {
    digest.update(readFileSync(input));
  }
  const cached = join(folder, `debian-${digest.digest('hex').slice(0, 16)}.qcow2`);
  if (!existsSync(cached)) await build(witness, cached, onProgress);
  return cached;
}

/**
 * Builds the image unless it is cached, copies it into `directory` (a lab's `imageDirectory`) and
 * returns its path there. Needs root. A build that was interrupted starts again.
 */
export async function placeDebianImage(
  directory: string, onProgress: OnProgress = () => undefined,
): Promise<string> {
  const cached = await cachedImage(onProgress);
  const placed = join(directory, basename(cached));
  if (existsSync(placed)) return placed;
  mkdirSync(directory, { recursive: true, mode: 0o755 });
  const partial = `${placed}.${randomUUID()}`;
  await copyFile(cached, partial);
  // VMs run as users of their own.
  await chmod(partial, 0o644);
  await rename(partial, placed);
  return placed;
}

if (import.meta.main) await cachedImage((text) => process.stdout.write(`${text}\n`));
