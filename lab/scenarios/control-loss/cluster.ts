/** Three control machines with records and VMs, made by the manual's commands. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { MachineRow } from '../../../infra/cluster/control/overview.ts';
import { retryOnError } from '../../../lib/poll.ts';
import type { FastTier } from '../../machines/fast-tier.ts';
import type { Machine } from '../../machines/machine.ts';

const image = '/var/lib/novacron/images/small.qcow2';
export const patiently = { timeoutMs: 300_000, intervalMs: 2_000 };

export const create = (vm: string, host: Machine): string =>
  `novacron vm create ${vm} --host ${host.name} --image ${image} --memory 192M`;

const storeTemplate = (name: string): string =>
  `novacron template set ${name} /media/template.json`;

/** Returns what `join` printed. */
export async function joinAsControl(inviter: Machine, machine: Machine): Promise<string> {
  const [command = ''] =
    /novacron join \S+/.exec(await inviter.run('novacron join-token --control')) ?? [];
  return machine.run(`${command} 2>&1`);
}

/** Waits until every control machine does its part. */
export const whenComplete = (asked: Machine): Promise<MachineRow[]> => retryOnError(async () =>
  (JSON.parse(await asked.run('novacron control list --json')) as { machines: MachineRow[] })
    .machines, patiently);

export async function placeFiles(tier: FastTier): Promise<void> {
  const guest = await tier.placeSmallGuest();
  for (const machine of tier.machines) await machine.run(`install -D -m 644 ${guest} ${image}`);
  writeFileSync(
    join(tier.media, 'template.json'), JSON.stringify({ name: 'small', memory: '192MiB', image }));
}

/** Makes a token, a template, a schedule and an export of the audit log. Returns the token. */
export async function createRecords(first: Machine): Promise<string> {
  const token = (await first.run('novacron token create ci --role admin')).trim();
  await first.run(`${storeTemplate('small')}
    novacron schedule create rebalance --name nightly --every 24h --paused
    novacron audit export /media/audit`);
  return token;
}

/** The records that a machine does not have. */
export async function missingRecords(machine: Machine, token: string): Promise<string[]> {
  const get = 'curl -fsS -H "Authorization: Bearer $(cat)" http://127.0.0.1:7480/v1';
  const checks = {
    'token': `${get}/vms`, 'template': `${get}/templates | grep '"small"'`,
    'schedule': 'novacron schedule show nightly',
    'audit log': 'novacron audit verify --since /media/audit',
  };
  const missing: string[] = [];
  for (const [record, script] of Object.entries(checks)) {
    const { code, stdout, stderr } = await machine.attempt(script, token);
    if (code !== 0) missing.push(`${record} on ${machine.name}: ${stdout}${stderr}`.trim());
  }
  return missing;
}

/** Time from `sinceMs` until a VM is created and a template stored, which takes every service. */
export async function outageMs(survivor: Machine, sinceMs: number): Promise<number> {
  const vm = `probe-${Math.round(sinceMs)}`;
  const changes = [`${create(vm, survivor)} --no-start --request ${vm}`, storeTemplate(vm)];
  await Promise.all(changes.map((script) =>
    retryOnError(() => survivor.run(script), { ...patiently, intervalMs: 1_000 })));
  const tookMs = Math.round(performance.now() - sinceMs);
  await survivor.run(`novacron vm delete ${vm} --yes`);
  return tookMs;
}
