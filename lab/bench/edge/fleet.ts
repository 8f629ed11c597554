/**
 * One measurement of `bench edge`: `node fleet.ts SETTINGS_JSON` prints one record. It must run in
 * a network namespace of its own, because it reads the loopback's byte counter.
 */
import { createPublicKey } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import { connectLedger } from '../../../client/ledger/client.ts';
import { followRevocations } from '../../../client/ledger/revocation-feed.ts';
import { edgeTiming } from '../../../contracts/edge/host.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { hostName, vmName, type HostName } from '../../../contracts/identity.ts';
import type { Ledger, LedgerEvent } from '../../../contracts/ownership.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { quantile } from '../../../lib/quantile.ts';
import { watchForFailover } from '../../../runners/control/failover-watch.ts';
import { edgeConnection, LedgerLink } from '../../../runners/edge/ledger-link.ts';
import { Spool } from '../../../runners/edge/spool.ts';
import { proposeUntilAnswered } from '../../../runners/host/migration/ledger-steps.ts';
import { within } from '../../faults/waiting.ts';
import { LedgerProcesses } from '../../histories/ledger-processes.ts';
import { interfaceBytes } from '../../network/network.ts';
import { cpuSecondsOf } from '../../processes.ts';
import { factsOf, numbered, specOf } from './fleet-entries.ts';

export interface FleetSettings {
  readonly hosts: number;
  readonly idleSeconds: number;
  readonly outageSeconds: number;
  readonly changes: number;
}
export type FleetRecord = Awaited<ReturnType<typeof measure>>;

const waitMsMax = 300_000;
/** Spreads the changes over several rounds of the hosts' polls. */
const changeEveryMs = 40;
const log = pino({ level: 'silent' });

async function accept(ledger: Ledger, event: LedgerEvent): Promise<void> {
  const verdict = await proposeUntilAnswered({ ledger, sleep }, [event]);
  if (!verdict.accepted) throw new CodedError(verdict.code, verdict.reason);
}

/** The ledger traffic of an edge runner, with its own certificate, connection and spool. */
async function startHost(ledgers: LedgerProcesses, control: Ledger, name: HostName) {
  const { tls, revoked } = await ledgers.credentialsOf({ role: 'host', name });
  const [place = { address: '', port: 0 }] = ledgers.places;
  const ledger = connectLedger({ ...place, tls, revoked, ...edgeConnection });
  followRevocations({ ledger, revoked, log, everyMs: edgeTiming.revocationsEveryMs });
  const publicKeyPem = createPublicKey(readFileSync(tls.keyPath))
    .export({ type: 'spki', format: 'pem' }).toString();
  const joining = { kind: 'join-host', facts: factsOf(name), publicKeyPem } as const;
  await accept(ledger, joining);
  await accept(control, { kind: 'create', vm: vmName(name), host: name, spec: specOf(name) });
  const spool = await Spool.open(join(ledgers.dir, `${name}.spool`), log);
  const host = { name, spool, onChange: (): void => {}, joinedAtMs: 0 };
  void new LedgerLink({
    ledger, spool, log,
    onEntries: () => {
      host.onChange();
      void accept(ledger, joining).then(() => { host.joinedAtMs = performance.now(); });
    },
  }).run();
  return host;
}
type Host = Awaited<ReturnType<typeof startHost>>;

/** Waits until every host has its entries, has joined and has emptied its spool since then. */
async function caughtUp(hosts: readonly Host[], sinceMs: number): Promise<number> {
  const isDone = await pollUntil(
    () => hosts.every(({ joinedAtMs, spool }) => joinedAtMs > sinceMs && !spool.hasEvents),
    { timeoutMs: waitMsMax });
  if (isDone === null) throw new CodedError('host/unreachable', 'some hosts have not caught up');
  return Math.round(performance.now() - sinceMs);
}

async function measureIdle(pid: number, { hosts, idleSeconds }: FleetSettings) {
  const read = () => ({
    bytes: interfaceBytes(pid, 'lo')?.sentBytes ?? NaN, cpu: cpuSecondsOf(pid).hostSeconds });
  const before = read();
  await sleep(idleSeconds * 1_000);
  const after = read();
  const hostDays = hosts * idleSeconds / 86_400;
  return {
    idleMbPerHostDay: (after.bytes - before.bytes) / 1e6 / hostDays,
    ledgerCpuSecondsPerHostDay: (after.cpu - before.cpu) / hostDays,
    ledgerRssMb: Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])
      / 1_000,
  };
}

async function measureChanges(control: Ledger, hosts: readonly Host[], count: number) {
  const times: number[] = [];
  for (let index = 0; index < count; index += 1) {
    const host = hosts[Math.floor(Math.random() * hosts.length)] as Host;
    const heard = new Promise<void>((resolve) => { host.onChange = resolve; });
    const sentAtMs = performance.now();
    const [ms] = await Promise.all([
      within(heard.then(() => performance.now() - sentAtMs), waitMsMax),
      accept(control, {
        kind: 'defer', vm: vmName(host.name), host: host.name, command: 'start', desired: 'running',
      })]);
    if (ms === null) throw new CodedError('host/unreachable', `${host.name} missed a change`);
    times.push(ms);
    await sleep(changeEveryMs);
  }
  return { changeP50Ms: quantile(times, 0.5), changeP99Ms: quantile(times, 0.99) };
}

async function measure(ledgers: LedgerProcesses, settings: FleetSettings) {
  await ledgers.configure(1);
  await ledgers.start(1);
  const control = await ledgers.clientOf({ role: 'control', name: 'bench' });
  const hosts: Host[] = [];
  for (const name of numbered('edge-', settings.hosts)) {
    hosts.push(await startHost(ledgers, control, hostName(name)));
  }
  await caughtUp(hosts, 0);
  const idle = await measureIdle(ledgers.pids[0] ?? 0, settings);
  // It starts only now, because its traffic would count as the hosts'.
  watchForFailover({ ledger: control, log, failover: () => Promise.reject(new Error('no VMs')) });
  const changes = await measureChanges(control, hosts, settings.changes);
  await ledgers.kill(1);
  for (const { spool } of hosts) spool.add({ kind: 'vm-booted', vm: null, text: '' });
  await sleep(settings.outageSeconds * 1_000);
  const restartedAtMs = performance.now();
  await ledgers.start(1);
  const allBackMs = await caughtUp(hosts, restartedAtMs);
  return { hosts: settings.hosts, ...changes, ...idle, allBackMs };
}

const ledgers = await LedgerProcesses.prepare([1]);
const record = await measure(ledgers, JSON.parse(process.argv[2] ?? '') as FleetSettings)
  .finally(() => ledgers.end());
// The clients would reconnect for ever.
process.stdout.write(`${JSON.stringify(record)}\n`, () => process.exit());
