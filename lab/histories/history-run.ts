/** One history of a ledger of three members: clients at work, a fault, the judge's word on it. */
import { spawn } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../contracts/failures.ts';
import { vmName } from '../../contracts/identity.ts';
import type { HostName, VmName } from '../../contracts/identity.ts';
import type { Ledger, LedgerEvent } from '../../contracts/ownership.ts';
import { mib } from '../../contracts/units.ts';
import { retryOnError } from '../../lib/poll.ts';
import { bareFacts } from '../bare-facts.ts';
import type { LedgerProcesses } from './ledger-processes.ts';
import { Workload } from './workload.ts';
import type { Operation } from './workload.ts';

export const faults = [
  'kill-decider', 'kill-follower', 'kill-all', 'stop-decider', 'stop-follower', 'cut-decider',
] as const;
export type LedgerFault = typeof faults[number];

/** Clients give up a silent decider after 1 s, its place after 3 s more; then they work on. */
const stoppedMs = 6_000;
/** Longer than the others wait before they choose another decider. */
const cutMs = 3_000;
/** Who stood still hears clients before the others: it must not answer them from memory. */
const deafMs = 300;
const beforeFaultMs = 500;
const afterFaultMs = 500;
const vmCount = 4;
const readerCount = 3;
/** Long enough for an answer of who stood still. */
const readTimeoutMs = 12_000;
const writeTimeoutMs = 1_000;

export interface HistoryRecord {
  readonly kind: 'history';
  readonly fault: LedgerFault;
  readonly operations: number;
  readonly unansweredWrites: number;
  readonly verdict: 'linearizable' | 'violated' | 'undecided';
  readonly wholeMs: number;
}

const judgeDirectory = join(import.meta.dirname, 'judge');

/** Failure: host/program-missing without Go; internal when the judge itself fails. */
export async function judge(
  operations: readonly Operation[], showAt: string | null,
): Promise<HistoryRecord['verdict']> {
  const show = showAt === null ? [] : ['-show', showAt];
  const child = spawn('go', ['run', '.', ...show], {
    cwd: judgeDirectory, stdio: ['pipe', 'pipe', 'pipe'] });
  const ended = new Promise<number | null>((resolve, reject) => {
    child.once('error', () => reject(new CodedError('host/program-missing',
      'go: the judge is a Go program; install Go 1.24 or newer')));
    child.once('close', resolve);
  });
  child.stdin.on('error', () => undefined);
  child.stdin.end(JSON.stringify(operations));
  const [code, said, complaint] = await Promise.all([
    ended, text(child.stdout), text(child.stderr)]);
  if (code !== 0) throw new CodedError('internal', `the judge: ${complaint.slice(-500)}`);
  return (JSON.parse(said) as { verdict: HistoryRecord['verdict'] }).verdict;
}

async function strike(
  ledgers: LedgerProcesses, fault: LedgerFault, ids: readonly number[],
): Promise<void> {
  const decider = await ledgers.decider() ?? ids[0] ?? 0;
  const follower = ids.find((id) => id !== decider) ?? 0;
  const victims = fault === 'kill-all' ? ids : [fault.endsWith('decider') ? decider : follower];
  const [victim = 0] = victims;
  if (!fault.startsWith('kill')) {
    const stands = fault.startsWith('stop');
    if (stands) ledgers.signal(victim, 'SIGSTOP');
    ledgers.links.cut(victim, true);
    await sleep(stands ? stoppedMs : cutMs);
    if (stands) ledgers.signal(victim, 'SIGCONT');
    if (stands) await sleep(deafMs);
    ledgers.links.cut(victim, false);
    return;
  }
  await Promise.all(victims.map((id) => ledgers.kill(id)));
  await Promise.all(victims.map((id) => ledgers.start(id)));
}

async function untilAnswered(ledger: Ledger): Promise<void> {
  await retryOnError(() => ledger.listHosts(), { timeoutMs: Infinity });
}

const creation = (vm: VmName, host: HostName): LedgerEvent => ({
  kind: 'create', vm, host, spec: {
    version: 1, name: vm, vcpuCount: 1, memoryBytes: 256 * mib, machineType: 'pc-i440fx-7.2',
    cpuModel: 'qemu64', disks: [], nics: [], failover: 'none',
    boot: { kind: 'kernel', kernel: '/kernel', initrd: null, commandLine: '' },
  },
});

/** The host that owns the VMs, as far as the ledger is told; nothing runs there. */
export async function joinHost(ledger: Ledger, name: HostName): Promise<void> {
  const publicKeyPem = generateKeyPairSync('ed25519').publicKey
    .export({ type: 'spki', format: 'pem' }).toString();
  await untilAnswered(ledger);
  const [verdict] = await ledger.propose([
    { kind: 'join-host', publicKeyPem, facts: bareFacts(name) }]);
  if (verdict?.accepted !== true) throw new CodedError('internal', JSON.stringify(verdict));
}

/** `number` keeps the VMs of one history apart from those of others on the same ledger. */
export async function runHistory({ ledgers, ids, control, host, fault, number, showAt }: {
  readonly ledgers: LedgerProcesses; readonly ids: readonly number[]; readonly control: Ledger;
  readonly host: HostName; readonly fault: LedgerFault; readonly number: number;
  readonly showAt: string | null;
}): Promise<HistoryRecord> {
  const begunMs = performance.now();
  const vms = Array.from({ length: vmCount }, (_, index) => vmName(`run-${number}-${index}`));
  for (const vm of vms) {
    const [verdict] = await control.propose([creation(vm, host)]);
    if (verdict?.accepted !== true) throw new CodedError('internal', JSON.stringify(verdict));
  }
  const identity = { role: 'control', name: 'control' } as const;
  const clients = await Promise.all(Array.from({ length: vmCount + readerCount }, (_, index) =>
    ledgers.clientOf(identity, index < vmCount ? writeTimeoutMs : readTimeoutMs)));
  const workload = new Workload();
  const work = Promise.all(clients.map((client, index) => {
    const vm = vms[index];
    return vm === undefined ? workload.read(client, vms) : workload.write(client, vm);
  }));
  await sleep(beforeFaultMs);
  await strike(ledgers, fault, ids);
  await untilAnswered(control);
  await sleep(afterFaultMs);
  workload.end();
  await work;
  await Promise.all(clients.map((client) => client.close()));
  const { operations } = workload;
  return {
    kind: 'history', fault, operations: operations.length,
    unansweredWrites: operations.filter(({ returnNs }) => returnNs === null).length,
    verdict: await judge(operations, showAt), wholeMs: Math.round(performance.now() - begunMs),
  };
}
