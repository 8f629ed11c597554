/** Writes numbered keys to the guest's Redis, which syncs each to disk before it answers. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { killed } from '../../child-process.ts';
import { nowMs } from '../../client/gaps.ts';
import { commandIn } from '../../processes.ts';
import { probeKey } from './exposure.ts';
import type { ProbeWrite } from './exposure.ts';

const writeEveryMs = 20;

/** It writes on time whatever the guest answers, so a stall counts for every write within it. */
export function startProbe(namespace: string, address: string) {
  const [program = '', ...words] = commandIn(namespace, ['busybox', 'nc', address, '6379']);
  const child = spawn(program, words, { stdio: ['pipe', 'pipe', 'inherit'] });
  const [sent, writes] = [new Array<number>(), new Array<ProbeWrite>()];
  child.stdin.on('error', () => undefined);
  const timer = setInterval(() => {
    child.stdin.write(`SET ${probeKey(sent.length)} 1\r\n`);
    sent.push(nowMs());
  }, writeEveryMs);
  createInterface({ input: child.stdout }).on('line', (line) => {
    if (line === '+OK') writes.push({ sentAtMs: sent[writes.length] ?? 0, ackedAtMs: nowMs() });
  });
  const stop = async (): Promise<void> => {
    clearInterval(timer);
    await killed(child);
  };
  return { writes, stop };
}
