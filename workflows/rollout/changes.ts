/** How each kind of change is checked, applied to a wave and undone. */
import {
  condition, getExternalWorkflowHandle, ParentClosePolicy, startChild, workflowInfo,
} from '@temporalio/workflow';
import type { HostName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { flagKey } from '../../contracts/rollout/flags.ts';
import { hostsText } from '../../contracts/rollout/report.ts';
import { runnerVersionKey, type Wave } from '../../contracts/rollout/rollout.ts';
import { codedFailure, failureOf, ReportedFailure } from '../failure-of.ts';
import { planProbe } from './judgement.ts';
import { maintainHost, requireSparable } from './maintain-host.ts';
import type { RolloutRun } from './rollout-run.ts';
import { onHost, promptMs, rolloutSteps } from './steps.ts';

export interface ChangeSteps {
  /** Refuses a change that cannot succeed, before anything has changed. */
  check(hosts: readonly HostName[]): Promise<void>;
  /** Records in `status.previous` what it replaces, before it does. */
  apply(wave: Wave): Promise<void>;
  /** Leaves the change for absent hosts to pick up. */
  defer?(hosts: readonly HostName[]): Promise<void>;
  /** Restores `status.previous`. Throws unless that is confirmed everywhere. */
  undo?(): Promise<void>;
}

/** Temporal allows a workflow 2,000 pending activities. */
const concurrentHostsMax = 200;

/** Runs a step for each host, and returns the failures as text. */
async function eachHost(
  hosts: readonly HostName[], step: (host: HostName) => Promise<unknown>,
): Promise<string[]> {
  const problems: string[] = [];
  for (let at = 0; at < hosts.length; at += concurrentHostsMax) {
    await Promise.all(hosts.slice(at, at + concurrentHostsMax).map((host) => step(host)
      .catch((error: unknown) => {
        const { code, message, detail } = failureOf(error);
        problems.push(`${host}: ${code === 'host/unreachable' ? message : detail}`);
      })));
  }
  return problems;
}

/** A flag or a runner version: a setting in the ledger, which each host applies and confirms. */
function settingSteps(run: RolloutRun, key: string): ChangeSteps {
  const { input: { change, timeout }, status } = run;
  /** A host without the setting returns to the version that it ran, whatever is installed now. */
  const running = new Map<HostName, string>();
  const waitMs = change.kind === 'flag' ? Math.min(timeout, promptMs) : timeout;
  const write = async (hosts: readonly HostName[]): Promise<void> => {
    for (const { host, value } of await rolloutSteps.listRolloutHosts({ key })) {
      if (hosts.includes(host)) status.previous[host] = value ?? running.get(host) ?? null;
    }
    await rolloutSteps.configureHosts(
      { changes: hosts.map((host) => ({ host, set: { [key]: change.value } })) });
  };
  const confirm = async (
    hosts: readonly HostName[], valueOf: (host: HostName) => string | null,
    done: 'changed' | 'restored',
  ): Promise<void> => {
    const edge = (await rolloutSteps.listRolloutHosts({})).filter(({ isEdge }) => isEdge);
    const problems = await eachHost(hosts, async (host) => {
      const onEdge = edge.find((one) => one.host === host);
      const failure = onEdge?.isSilent ? null : await onHost(host, waitMs)
        .awaitSettings({ settings: { [key]: valueOf(host) } }).then(() => null, failureOf);
      // The answer to a wait that a rollback has overtaken.
      if (done === 'changed' && run.stop !== null) return;
      const isAway = onEdge && (onEdge.isSilent || failure?.code === 'host/unreachable');
      status.hosts[host] = isAway ? 'deferred' : failure === null ? done : 'failed';
      if (failure !== null && !isAway) throw new ReportedFailure(failure);
    });
    if (problems.length > 0) throw codedFailure('rollout/host', hostsText(problems));
  };
  return {
    check: async (hosts) => {
      if (change.kind !== 'runner') return;
      const problems = await eachHost(hosts, async (host) => running.set(
        host, await onHost(host, promptMs).checkRunnerVersion({ version: change.value })));
      if (problems.length > 0) throw codedFailure('rollout/refused', hostsText(problems));
    },
    apply: async ({ hosts }) => {
      for (const host of hosts) status.hosts[host] = 'changing';
      await write(hosts);
      await run.unlessStopped(confirm(hosts, () => change.value, 'changed'));
    },
    defer: write,
    undo: async () => {
      const hosts = Object.keys(status.previous) as HostName[];
      const valueOf = (host: HostName): string | null => status.previous[host] ?? null;
      const kept = await rolloutSteps.configureHosts({ changes: hosts.map(
        (host) => ({ host, set: { [key]: valueOf(host) }, expect: { [key]: change.value } })) });
      if (kept.length > 0) status.warnings.push(`changed since, so not undone: ${hostsText(kept)}`);
      await confirm(hosts.filter((host) => !kept.includes(host)), valueOf, 'restored');
    },
  };
}

/** A control build: Temporal's ramping version, then its current version. */
function controlSteps({ input: { change, restore }, status }: RolloutRun): ChangeSteps {
  const buildId = change.value;
  let current = '';
  return {
    check: async () => {
      current = await rolloutSteps.checkControlBuild({ buildId });
      if (current === buildId) throw codedFailure('rollout/refused', `${buildId} is current`);
    },
    apply: async ({ percent = 100 }) => {
      status.previous['control'] = current;
      if (percent > 0) await rolloutSteps.routeToBuild({ buildId, percent });
    },
    undo: async () => {
      const earlier = status.previous['control'];
      if (!earlier) return;
      const now = await rolloutSteps.checkControlBuild({ buildId: earlier });
      if (restore !== undefined && now !== buildId && now !== earlier) {
        throw codedFailure('rollout/refused', `${now} has become the current build since`);
      }
      await rolloutSteps.routeToBuild({ buildId: earlier, percent: 100 });
    },
  };
}

/** One host at a time, so that the others have room for its VMs and keep the ledger's majority. */
function maintenanceSteps(run: RolloutRun): ChangeSteps {
  const { input, status } = run;
  const maintain = async (host: HostName, wave: Wave): Promise<void> => {
    const cluster = await rolloutSteps.listRolloutHosts({});
    if (cluster.some((one) => one.host === host && one.isEdge && one.isSilent)) {
      status.hosts[host] = 'skipped';
      return;
    }
    await rolloutSteps.checkDrainable({ hosts: [host] });
    const probe = planProbe(input, host, cluster, (one) => status.hosts[one] === 'changed');
    const workflowId = `maintain/${host}/${workflowInfo().runId}`;
    status.hosts[host] = 'changing';
    run.enter('applying');
    const child = await startChild(maintainHost, {
      workflowId, args: [{ input, probe }], parentClosePolicy: ParentClosePolicy.REQUEST_CANCEL,
      workflowTaskTimeout: timing.workflowTaskTimeoutMs,
    });
    await Promise.race([child.result(), condition(() => run.stop !== null)]);
    // The cancellation fails only if the child has ended meanwhile.
    if (run.stop !== null) await getExternalWorkflowHandle(workflowId).cancel().catch(() => null);
    const { hasRunHook, checks, warnings, failure } = await child.result();
    status.hosts[host] = failure === null ? 'changed' : hasRunHook ? 'failed' : 'waiting';
    status.warnings.push(...warnings);
    // One host's figures stand for a wave; each child has its own.
    wave.checks = [...checks];
    if (failure !== null) throw new ReportedFailure(failure);
  };
  return {
    check: async (hosts) => {
      await rolloutSteps.checkDrainable({ hosts });
      for (const host of hosts) await requireSparable(host, input.change.value);
    },
    apply: async (wave) => {
      for (const host of wave.hosts) {
        await run.untilResumed();
        await maintain(host, wave);
      }
    },
  };
}

export function changeStepsOf(run: RolloutRun): ChangeSteps {
  const { change } = run.input;
  switch (change.kind) {
    case 'flag': return settingSteps(run, flagKey(change.name));
    case 'runner': return settingSteps(run, runnerVersionKey);
    case 'control': return controlSteps(run);
    case 'maintenance': return maintenanceSteps(run);
  }
}
