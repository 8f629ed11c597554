/** HAProxy, which knows the members only through DNS, and wrk as its client. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { runCommand } from '../../command.ts';
import type { Lab } from '../../lab.ts';
import { commandIn, labVariable } from '../../processes.ts';
import { waitFor } from '../incident/stage.ts';
import { poolDnsName, type PoolStage } from './stage.ts';

const proxy = '127.0.0.1:8080';
const answerSecondsMax = 10;

/** Without retries and checks of its own, which would hide a wrong address in DNS. */
const proxyConfig = (nameServer: string): string => `
global
  maxconn 100
  nbthread 1
resolvers site
  nameserver bind ${nameServer}
  accepted_payload_size 8192
listen web
  bind ${proxy}
  mode http
  balance roundrobin
  retries 0
  timeout connect ${answerSecondsMax}s
  timeout server ${answerSecondsMax}s
  timeout client 1m
  server-template web 9 ${poolDnsName}:80 resolvers site resolve-prefer ipv4 init-addr none
`;

export const readPage = async ({ plan }: Lab): Promise<string> => (await runCommand(commandIn(
  plan.clientNamespace, ['busybox', 'wget', '-Y', 'off', '-qO-', `http://${proxy}/`]))).trim();

export async function startProxy({ lab, dns }: PoolStage): Promise<void> {
  const path = join(lab.directories.data, 'haproxy.cfg');
  writeFileSync(path, proxyConfig(dns.address));
  await lab.start({
    name: 'haproxy', namespace: lab.plan.clientNamespace, ready: 'none',
    command: ['haproxy', '-db', '-f', path],
  });
  await waitFor('HAProxy serves', () => readPage(lab));
}

const loads = { heavy: { connections: 6, pauseMs: 20 }, light: { connections: 1, pauseMs: 900 } };

const wrkScript = (pauseMs: number): string => `
function delay() return ${pauseMs} end
function done(summary)
  local failed = 0
  for _, count in pairs(summary.errors) do failed = failed + count end
  print(string.format('{"requests": %d, "failed": %d}', summary.requests, failed))
end
`;

export interface Requests {
  readonly requests: number;
  /** Socket errors, timeouts, and statuses above 399. */
  readonly failed: number;
}

/** Runs wrk for as long as `work` takes, and until a request that hangs by then has failed. */
export async function underLoad(
  lab: Lab, load: keyof typeof loads, work: () => Promise<unknown>,
): Promise<Requests> {
  const [{ connections, pauseMs }, script] = [loads[load], join(lab.directories.data, 'wrk.lua')];
  writeFileSync(script, wrkScript(pauseMs));
  const [program = '', ...args] = commandIn(lab.plan.clientNamespace, [
    'wrk', '-t1', `-c${connections}`, '-d1h', `--timeout=${3 * answerSecondsMax}s`, '-s', script,
    `http://${proxy}/`]);
  const env = { ...process.env, [labVariable]: lab.id };
  const wrk = promisify(execFile)(program, args, { env });
  const [{ stdout }] = await Promise.all([wrk,
    work().then(() => sleep(1_000 * answerSecondsMax)).finally(() => wrk.child.kill('SIGINT'))]);
  return JSON.parse(stdout.trim().split('\n').at(-1)!) as Requests;
}
