/** `npm run bench -- api`: read latency of a real API server on a real ledger, without VMs. */
import { spawn } from 'node:child_process';
import { createPublicKey } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { ApiCaller } from '../../../client/api/api-caller.ts';
import { hostName, vmName } from '../../../contracts/identity.ts';
import type { Ledger, LedgerEvent } from '../../../contracts/ownership.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { quantile } from '../../../lib/quantile.ts';
import { freePort } from '../../../runners/free-port.ts';
import { LedgerProcesses } from '../../histories/ledger-processes.ts';
import { factsOf, specOf } from '../edge/fleet-entries.ts';
import { count, countUpTo, listOf } from '../options.ts';
import { openOutput, tell } from '../surroundings.ts';

const explained = `
One client sends one request at a time over loopback, with a viewer's token: a page of 100 VMs from
the middle of the list, and a single VM. The ledger has one host for every 100 VMs.
Aim: p99 within 100 ms with 1,000 VMs, and no worse than in proportion with 10,000.`;
const vmsPerHost = 100;
const warmUpCount = 20;

interface ApiFlags {
  readonly vms: number[];
  readonly requests: number;
  readonly json: boolean;
}

async function accept(ledger: Ledger, events: readonly LedgerEvent[]): Promise<void> {
  const verdicts = (await Promise.all(events.map((event) => ledger.propose([event])))).flat();
  for (const verdict of verdicts) if (!verdict.accepted) throw new Error(verdict.reason);
}

async function fill(ledgers: LedgerProcesses, vmCount: number): Promise<void> {
  const control = await ledgers.clientOf({ role: 'control', name: 'bench' });
  for (let first = 0; first < vmCount; first += vmsPerHost) {
    const identity = { role: 'host', name: hostName(`h${first}`) } as const;
    const publicKeyPem = createPublicKey(readFileSync((await ledgers.credentialsOf(identity))
      .tls.keyPath)).export({ type: 'spki', format: 'pem' }).toString();
    const facts = factsOf(identity.name);
    await accept(await ledgers.clientOf(identity), [{ kind: 'join-host', facts, publicKeyPem }]);
    await accept(control, Array.from({ length: Math.min(vmsPerHost, vmCount - first) }, (_, at) => {
      const vm = vmName(`vm-${first + at}`);
      return { kind: 'create', vm, host: identity.name, spec: specOf(vm) };
    }));
  }
}

async function time(url: string, token: string, requestCount: number) {
  const times: number[] = [];
  for (let sent = 0; sent < warmUpCount + requestCount; sent += 1) {
    const startedAtMs = performance.now();
    const response = await fetch(url, { headers: { authorization: `Bearer ${token}` } });
    const body = await response.text();
    if (!response.ok) throw new Error(body);
    if (sent >= warmUpCount) times.push(performance.now() - startedAtMs);
  }
  const at = (part: number): number => Math.round((quantile(times, part) ?? NaN) * 10) / 10;
  return { p50Ms: at(0.5), p99Ms: at(0.99) };
}

async function measure(ledgers: LedgerProcesses, vms: number, requestCount: number) {
  await ledgers.configure(1);
  await ledgers.start(1);
  await fill(ledgers, vms);
  const { certPath, keyPath, caPath } =
    (await ledgers.credentialsOf({ role: 'operator', name: 'api' })).tls;
  const [tls, listen] = [{ certPath, keyPath, caPath }, `127.0.0.1:${await freePort()}`];
  const write = (name: string, config: object): string => {
    writeFileSync(join(ledgers.dir, name), JSON.stringify(config));
    return join(ledgers.dir, name);
  };
  // These reads do not use Temporal, so it gets a port on which nothing listens.
  const temporal = { address: `127.0.0.1:${await freePort()}`, namespace: 'default', tls: null };
  const operatorConfigPath = write('api-operator.json',
    { temporal, payloadKeysPath: null, ledger: ledgers.places[0], tls });
  const config = write('api.json',
    { operatorConfigPath, stateDir: 'api', listen, requestsPerSecond: 100_000 });
  const server = spawn(process.execPath, [scriptPath('runners/api/main.ts'), '--config', config],
    { stdio: ['ignore', 'ignore', 'inherit'] });
  const exited = once(server, 'exit');
  try {
    const url = `http://${listen}`;
    await pollUntil(() => fetch(`${url}/healthz`).catch(() => null), { timeoutMs: 60_000 });
    const { secret } = await new ApiCaller({ api: { url }, tls })
      .call<{ secret: string }>('POST /v1/tokens', { name: 'bench', role: 'viewer' });
    const cursor = Buffer.from('vm-5').toString('base64url');
    const list = await time(`${url}/v1/vms?cursor=${cursor}`, secret, requestCount);
    return { vms, list, one: await time(`${url}/v1/vms/vm-0`, secret, requestCount) };
  } finally {
    server.kill();
    await exited;
  }
}

async function benchApi(flags: ApiFlags): Promise<void> {
  const output = openOutput(flags);
  const sizes = [];
  for (const vms of flags.vms) {
    tell(`${vms} VMs: ${flags.requests} requests of each kind`);
    const ledgers = await LedgerProcesses.prepare([1]);
    sizes.push(await measure(ledgers, vms, flags.requests).finally(() => ledgers.end()));
  }
  output.line({ msg: 'summary', sizes, settings: flags }, sizes.map(({ vms, list, one }) =>
    `${vms} VMs: p99 ${list.p99Ms} ms for a page, ${one.p99Ms} ms for one VM`).join('\n'));
}

export function addApiCommand(program: Command): void {
  program.command('api').description('Measures the latency of reads through the HTTP API.')
    .option('--vms <list>', 'numbers of VMs in the ledger', listOf(countUpTo(100_000)),
      [1_000, 10_000])
    .option('--requests <n>', 'timed requests of each kind', count, 200)
    .option('--json', 'one JSON line', false)
    .addHelpText('after', explained)
    .action(async (flags: ApiFlags) => await benchApi(flags));
}
