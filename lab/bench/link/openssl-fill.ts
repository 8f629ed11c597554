/**
 * The same link filled by OpenSSL's own programs, one pair a lane, with the cipher that lanes agree
 * on: what TLS costs whoever writes it.
 */
import { execFileSync, spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../../contracts/failures.ts';
import type { Lab } from '../../lab.ts';
import { cpuSecondsOf } from '../../processes.ts';

const cipher = 'TLS_AES_256_GCM_SHA384';
const firstPort = 7_400;

/** What a process has written so far: of the server its plain text, and a few words. */
function bytesWritten(pid: number): number {
  return Number(/^wchar: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]);
}

const pidOf = ({ pid }: ChildProcess): number => pid ?? 0;

/** What arrived in the time that is counted. Failure: internal when a program ends early. */
export async function fillByOpenssl(
  lab: Lab, { near, far, address, lanes, seconds, warmupSeconds }: {
    readonly near: string; readonly far: string; readonly address: string;
    readonly lanes: number; readonly seconds: number; readonly warmupSeconds: number;
  },
): Promise<{ bytes: number; seconds: number; cpuSeconds: number }> {
  const key = join(lab.directories.data, 'openssl.key');
  const cert = join(lab.directories.data, 'openssl.crt');
  execFileSync('openssl', ['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256',
    '-nodes', '-subj', '/CN=bench', '-keyout', key, '-out', cert], { stdio: 'ignore' });
  const zeros = openSync('/dev/zero', 'r');
  // Both send what they read: the server gets a pipe that stays empty.
  const run = (namespace: string, input: number | 'pipe', ...words: string[]): ChildProcess =>
    spawn('ip', ['netns', 'exec', namespace, 'openssl', ...words, '-tls1_3', '-quiet',
      '-ciphersuites', cipher], { stdio: [input, 'ignore', 'ignore'] });
  const ports = Array.from({ length: lanes }, (_, index) => firstPort + index);
  const servers = ports.map((port) => run(far, 'pipe', 's_server', '-accept', String(port),
    '-naccept', '1', '-cert', cert, '-key', key));
  const clients: ChildProcess[] = [];
  try {
    // They say nothing when they listen.
    await sleep(500);
    clients.push(...ports.map((port) =>
      run(near, zeros, 's_client', '-connect', `${address}:${port}`)));
    const all = [...servers, ...clients];
    const look = (): { bytes: number; cpu: number; at: number } => {
      if (all.some(({ exitCode }) => exitCode !== null)) {
        throw new CodedError('internal', 'openssl ended before its time');
      }
      return {
        bytes: servers.reduce((sum, server) => sum + bytesWritten(pidOf(server)), 0),
        cpu: all.reduce((sum, one) => sum + cpuSecondsOf(pidOf(one)).hostSeconds, 0),
        at: performance.now(),
      };
    };
    await sleep(warmupSeconds * 1_000);
    const before = look();
    await sleep(seconds * 1_000);
    const after = look();
    return {
      bytes: after.bytes - before.bytes, seconds: (after.at - before.at) / 1_000,
      cpuSeconds: after.cpu - before.cpu,
    };
  } finally {
    for (const one of [...servers, ...clients]) one.kill('SIGKILL');
  }
}
