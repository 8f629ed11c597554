/**
 * A VM's TPM 2.0: one swtpm process under the VM's user, which outlives this runner like the VMM.
 * It keeps its state beside the disks. In a live migration QEMU carries that state to the target's
 * swtpm with the device state.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { lstat, open, rm } from 'node:fs/promises';
import { CodedError } from '../../../contracts/failures.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { recordSideProcess } from '../disk/volume-links.ts';
import { readTail } from '../durable-file.ts';
import { isEncrypted } from '../encryption/vault.ts';
import { runProgram } from '../run-program.ts';
import type { VmPaths } from '../vm-directory.ts';

const readyMsMax = 10_000;

export const hasSwtpm = (): Promise<boolean> =>
  runProgram(['swtpm', '--version'], { failure: 'vm/start-failed' }).then(() => true, () => false);

/** Starts swtpm for a VMM that is about to start. Failure: vm/start-failed. */
export async function startTpm(paths: VmPaths, uid: number): Promise<void> {
  // A new VM has an empty state file, which swtpm would take for a damaged one.
  if ((await lstat(paths.tpmState).catch(() => null))?.size === 0) await rm(paths.tpmState);
  await rm(paths.tpmLog, { force: true });
  // It appends, so that it continues at the start of a log that was rotated.
  const log = await open(paths.tpmLog, 'a', 0o600);
  // It parses the guest's commands and is outside the VM's scope, so it gets an empty network.
  const child = spawn('unshare', [
    '--net', `--setuid=${uid}`, `--setgid=${uid}`, '--', 'swtpm',
    'socket', '--tpm2', '--terminate', '--tpmstate', `dir=${paths.disksDirectory},mode=0600`,
    '--ctrl', `type=unixio,path=${paths.tpmSocket},mode=0600`,
    ...isEncrypted(paths) ? ['--key', `file=${paths.tpmKey},format=hex,mode=aes-256-cbc`] : [],
  ], {
    stdio: ['ignore', log.fd, log.fd], detached: true, cwd: '/',
    env: { PATH: process.env['PATH'] ?? '/usr/bin:/bin' },
  });
  let ended: string | null = null;
  child.once('error', (error) => { ended = error.message; });
  child.once('exit', (code, signal) => { ended = `exit ${code ?? signal}`; });
  child.unref();
  await log.close();
  if (child.pid !== undefined) await recordSideProcess(paths, 'swtpm-process', child.pid);
  const isReady = await pollUntil(() => ended !== null || existsSync(paths.tpmSocket),
    { timeoutMs: readyMsMax, intervalMs: 10 });
  if (isReady && ended === null) return;
  throw new CodedError('vm/start-failed',
    `swtpm: ${ended ?? 'not ready'}: ${(await readTail(paths.tpmLog, 400)).trim()}`);
}
