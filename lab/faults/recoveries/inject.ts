/** Waits for a phase of a recovery, and injects a fault there. */
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import { pollUntil } from '../../../lib/poll.ts';
import { pointSocket } from '../../../runners/hypervisor/disk/restore-record.ts';
import { runCommand } from '../../command.ts';
import { storageAddress } from '../../network/plan.ts';
import { commandIn, sendSignal } from '../../processes.ts';
import type { Site } from '../../scenarios/dr/recovery-sites.ts';
import { markOf } from '../../state.ts';
import { cutLink, powerOff, powerOn } from '../inject/power.ts';
import { guardOf } from '../traces.ts';
import { vmmPidIn } from '../watch.ts';
import { activityOfPhase, type RecoveryVictim, type RunPlan } from './cells.ts';
import type { RecoveryStage, Side } from './stage.ts';

export type Undo = () => Promise<unknown>;

interface Injection {
  readonly stage: RecoveryStage;
  readonly plan: RunPlan;
  readonly workflowId: string;
  readonly returnOldHost: Undo;
  /** Aborted when the command has ended. */
  readonly signal: AbortSignal;
}

/** Follows the history with long polls, which show even the shortest activity at once. */
async function awaitActivity(
  client: Client, name: string, { workflowId, signal }: Injection,
): Promise<void> {
  let nextPageToken: Uint8Array | null = null;
  await pollUntil(async () => {
    // This fails until the command has started the workflow.
    const page = await client.workflowService.getWorkflowExecutionHistory({
      namespace: client.options.namespace, execution: { workflowId }, waitNewEvent: true,
      nextPageToken,
    }).catch(() => sleep(50, null));
    nextPageToken = page?.nextPageToken ?? null;
    return page?.history?.events?.some((event) =>
      event.activityTaskScheduledEventAttributes?.activityType?.name === name);
  }, { timeoutMs: Infinity, intervalMs: 5, signal });
}

async function diskServerOf({ site, paths }: Side): Promise<number | null> {
  const socket = pointSocket(paths);
  if (!existsSync(socket)) return null;
  const listener = await runCommand(
    commandIn(site.lab.host(1).namespace, ['ss', '-Hxlp', 'src', socket]));
  return Number(/pid=(\d+)/.exec(listener)?.[1]) || null;
}

async function pidOf({ stage: { sites, sides: [, to] }, plan }: Injection): Promise<number | null> {
  if (plan.victim === 'repository') return sites.store?.pid ?? null;
  if (plan.victim === 'disk-server') return diskServerOf(to);
  const vmm = vmmPidIn(to.paths.guardFile);
  return vmm !== null && plan.victim === 'guard' ? guardOf(vmm) : vmm;
}

/** The lab restarts services, as systemd would. The other processes are the product's job. */
async function signalVictim(order: Injection, name: 'SIGKILL' | 'SIGSTOP'): Promise<Undo | null> {
  const { stage: { sides: [, { site }] }, plan: { victim }, signal } = order;
  const services: Partial<Record<RecoveryVictim, string>> =
    { 'runner': site.runner, 'control-worker': 'control', 'ledger': victim, 'temporal': victim };
  const service = services[victim];
  if (service !== undefined) {
    const process = site.lab.started(service);
    process.signalGroup(name);
    return async () =>
      (name === 'SIGKILL' ? site.restart(service) : process.signalGroup('SIGCONT'));
  }
  const pid = await pollUntil(() => pidOf(order), { timeoutMs: Infinity, intervalMs: 20, signal });
  const mark = markOf(victim, pid ?? 0);
  return sendSignal(mark, name) ? async () => sendSignal(mark, 'SIGCONT') : null;
}

export async function cutPower({ lab }: Site): Promise<Undo> {
  await powerOff(lab, lab.host(1));
  return () => powerOn(lab, lab.host(1));
}

/** Resets open and new connections, as a store that has crashed does. */
async function resetConnections({ sites }: RecoveryStage): Promise<Undo> {
  const nft = (input: string): Promise<string> =>
    runCommand(commandIn(sites.labs[1].plan.storageNamespace, ['nft', '-f', '-']), { input });
  await nft(`table inet novacron_reset {
    chain input {
      type filter hook input priority 0;
      ip daddr ${storageAddress} meta l4proto tcp reject with tcp reset
    }
  }\n`);
  return () => nft('delete table inet novacron_reset\n');
}

async function strike(order: Injection): Promise<Undo | null> {
  const { stage, stage: { sites, sides: [, { site }] }, plan: { victim, fault } } = order;
  const { lab } = site;
  switch (fault) {
    case 'sigkill': return signalVictim(order, 'SIGKILL');
    case 'sigstop': return signalVictim(order, 'SIGSTOP');
    case 'power-cut': return cutPower(site);
    case 'cut-ledger': return cutLink(lab, lab.host(1), 'ledger');
    case 'cut-temporal': return cutLink(lab, lab.host(1), 'temporal');
    case 'cut-repository':
      return sites.cutFromStore(site, victim === 'host' ? undefined : lab.plan.controlAddress);
    case 'reset': return resetConnections(stage);
    case 'return': return order.returnOldHost().then(() => async () => undefined);
  }
}

/** Resolves when the fault is undone. False if the command had ended before it could strike. */
export async function injectFault(order: Injection): Promise<boolean> {
  const { stage: { sides: [, to] }, plan: { phase, delayMs, forMs }, signal } = order;
  const activity = activityOfPhase[phase];
  try {
    if (activity !== null) await awaitActivity(to.temporal, activity, order);
    await sleep(delayMs, null, { signal });
    const undo = await strike(order);
    if (undo === null) return false;
    await sleep(forMs);
    await undo();
    return true;
  } catch (error) {
    if (error instanceof Error && error.name === 'AbortError') return false;
    throw error;
  }
}
