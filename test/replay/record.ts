/**
 * Records histories for the replay test: `node test/replay/record.ts [NAME…]`. Run it when a new kind
 * of run appears; existing files stay as they are, they stand for runs that began with older code.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import {
  commandEvacuation, startEvacuation, viewEvacuation,
} from '../../client/temporal/evacuation.ts';
import { outcomeOfFailover, startFailover } from '../../client/temporal/host-failover.ts';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import { commandMigration, planWorkflow, startMigration } from '../../client/temporal/migration.ts';
import { outcomeOf, runWorkflow } from '../../client/temporal/runs.ts';
import { failbackWorkflow } from '../../client/temporal/sites.ts';
import { runToEnd } from '../../client/temporal/workflow.ts';
import { defaultEvacuationPolicy, type EvacuationPolicy } from '../../contracts/evacuation.ts';
import { CodedError, FinalError, type FailureCode } from '../../contracts/failures.ts';
import { defaultHostFailoverPolicy } from '../../contracts/host-failover.ts';
import type { HostFailoverPolicy } from '../../contracts/host-failover.ts';
import {
  failoverRequest, hearHostsId, hostFailoverId, hostName, lifecycleWorkflowId, planWorkflowId,
  requestId, siteFailbackId, siteFailoverId, siteVm, vmName, type VmName,
} from '../../contracts/identity.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import { plainReport } from '../../contracts/migration/verification.ts';
import { createSchedules, sweepScheduleId } from '../../infra/temporal/namespace.ts';
import { FakeDatacentre } from '../workflows/support/fake-datacentre.ts';
import { FakeSites, siteA, siteC } from '../workflows/support/fake-sites.ts';
import { resumeAcrossLostSession } from '../workflows/support/resume-race.ts';
import { allWorkers, devServerBench } from '../workflows/support/workbench.ts';
import { isToRecord, saveHistory } from './history-file.ts';

const [source, target] = [hostName('host-a'), hostName('host-b')];
const bench = await devServerBench();
if (bench.env === null) throw new Error(`needs ${bench.missing}`);
const { env } = bench;

/** A run to record; returns its workflow id, and its run id if it is not the last run. */
type Scene = (centre: FakeDatacentre, sites: FakeSites) => Promise<string | [string, string]>;
let vmNumber = 0;

async function move(
  centre: FakeDatacentre,
  during: (id: Parameters<typeof commandMigration>[1]) => Promise<void> = async () => {},
): Promise<string> {
  vmNumber += 1;
  const vm = await centre.runningVm(`db-${vmNumber}`, source);
  const { handle, migration } = await startMigration(env.client, {
    version: 1, vm, target, request: requestId('r1'), policy: defaultPolicy,
  });
  await during(migration);
  await handle.result();
  return migration;
}
const whileCopying = async (centre: FakeDatacentre): Promise<void> => {
  while (centre.sessions.size === 0) await sleep(10);
};
const failing = (step: string, error: CodedError): Scene => async (centre) => {
  centre.faults.set(step, () => { throw error; });
  return move(centre);
};

const vmsOn = (centre: FakeDatacentre, count: number): Promise<VmName[]> => Promise.all(
  Array.from({ length: count }, () => {
    vmNumber += 1;
    return centre.runningVm(`db-${vmNumber}`, source);
  }));
async function evacuate(
  policy: Partial<EvacuationPolicy>, during: () => Promise<void> = async () => {},
): Promise<string> {
  const { handle } = await startEvacuation(env.client, {
    version: 1, host: source, request: requestId(`e${vmNumber}`),
    policy: { ...defaultEvacuationPolicy, ...policy },
  });
  await during();
  await handle.result();
  return handle.workflowId;
}
const evacuationAfter = (code: FailureCode): Scene => async (centre) => {
  await vmsOn(centre, 1);
  centre.faults.set('checkTarget', () => {
    centre.faults.delete('checkTarget');
    throw new CodedError(code, 'in the first attempt');
  });
  return evacuate({});
};

/** VMs on shared volumes; their host is gone. */
async function abandoned(
  centre: FakeDatacentre, count: number, silentForMs?: number,
): Promise<VmName[]> {
  Object.assign(centre, { disks: 1, shared: true, failover: 'automatic' });
  const vms = await vmsOn(centre, count);
  await centre.lose(source, silentForMs);
  return vms;
}
async function failoverHost(policy: Partial<HostFailoverPolicy>): Promise<string> {
  await startFailover(env.client, {
    version: 1, host: source, policy: { ...defaultHostFailoverPolicy, ...policy } });
  await outcomeOfFailover(env.client, { host: source });
  return hostFailoverId(source);
}
async function ofOtherSite(centre: FakeDatacentre, sites: FakeSites): Promise<void> {
  Object.assign(centre, { disks: 1, shared: true, failover: 'automatic' });
  vmNumber += 1;
  await sites.madeByA(vmName(`db-${vmNumber}`));
  await sites.madeByA(vmName(`web-${vmNumber}`), [siteC]);
  await startFailover(env.client, { version: 1, site: siteA, offeredOnly: false,
    policy: { ...defaultHostFailoverPolicy, fenceProof: null } });
  await outcomeOfFailover(env.client, { site: siteA });
}
const failoverVm = (vm: VmName, fenceProof: string | null): ReturnType<typeof runLifecycle> =>
  runLifecycle(env.client, { step: 'failover', input: {
    version: 1, vm, epoch: 1, request: failoverRequest(1), to: null, fenceProof } });

/** A run with a short input under a workflow id of the caller's choice. */
async function short(type: string, workflowId: string, input: object): Promise<string> {
  await env.client.workflow.start(type, { workflowId, taskQueue: 'control', args: [input] });
  await outcomeOf(env.client, workflowId).catch(() => undefined);
  return workflowId;
}
/** A paused migration whose deadline changes, so that it continues as new in mid-copy. */
async function extended(centre: FakeDatacentre): Promise<{ workflowId: string; firstRunId: string }> {
  centre.copyMs = 1_000;
  centre.faults.set('checkTarget', () => sleep(1_000));
  let firstRunId = '';
  const workflowId = await move(centre, async (id) => {
    await commandMigration(env.client, id, { kind: 'pause' });
    await whileCopying(centre);
    firstRunId = (await env.client.workflow.getHandle(id).describe()).runId;
    await commandMigration(env.client, id, { kind: 'set-deadline', deadlineMs: 86_400_000 });
    await commandMigration(env.client, id, { kind: 'resume' });
  });
  return { workflowId, firstRunId };
}

const scenes: Readonly<Record<string, Scene>> = {
  'move-completed': async (centre) => {
    centre.disks = 2;
    return move(centre);
  },
  'move-confirmed-by-source': (centre) => move(centre),
  'move-looked-at': async (centre) => {
    centre.copyMs = 7_000;
    return move(centre);
  },
  'move-commanded': async (centre) => {
    centre.copyMs = 1_000;
    return move(centre, async (id) => {
      await whileCopying(centre);
      await commandMigration(env.client, id, { kind: 'pause' });
      await commandMigration(
        env.client, id, { kind: 'set-bandwidth', bandwidthBytesPerSecond: 1_000_000 },
      );
      await commandMigration(env.client, id, { kind: 'set-downtime-budget', downtimeBudgetMs: 50 });
      await commandMigration(env.client, id, { kind: 'resume' });
    });
  },
  'migration-resumed-as-session-starts': async (centre) => {
    centre.copyMs = 60_000;
    return move(centre, async (id) => {
      await resumeAcrossLostSession(env.client, centre, id);
      // Before the patch `keepsResume`, the session was paused again.
      await commandMigration(env.client, id, { kind: 'resume' });
    });
  },
  'move-cancelled': async (centre) => {
    centre.copyMs = 60_000;
    return move(centre, async (id) => {
      await whileCopying(centre);
      await commandMigration(env.client, id, { kind: 'cancel', by: 'a test' });
    });
  },
  'move-cancelled-in-temporal': async (centre) => {
    centre.copyMs = 60_000;
    centre.faults.set('commandSession', () => { throw new CodedError('vmm/protocol', 'no reply'); });
    return move(centre, async (id) => {
      await whileCopying(centre);
      await env.client.workflow.getHandle(id).cancel();
    });
  },
  'move-to-another-site': async (centre) => {
    Object.assign(centre, { disks: 1, shared: true, failover: 'automatic' });
    vmNumber += 1;
    const vm = vmName(`db-${vmNumber}`);
    await centre.runningVm(vm, source, { vm: siteVm(siteA, vm), epoch: 1 });
    const { handle, migration } = await startMigration(env.client, {
      version: 1, vm, target: hostName('host-far'), request: requestId('r1'), policy: defaultPolicy,
      far: { site: siteC, address: '192.0.2.9', port: 7401 },
    });
    await handle.result();
    return migration;
  },
  'move-refused': failing('checkTarget', new CodedError('preflight/memory', '1 GiB is missing')),
  'move-failed': failing('switchover', new CodedError('engine/failed', 'broken')),
  'migration-failed-step': failing('switchover', new CodedError('engine/failed', 'broken')),
  'move-committed-late': failing('started', new CodedError('link/refused', 'after Started')),
  'move-warned': failing('releaseSource', new CodedError('vmm/protocol', 'odd')),
  'move-copied-afresh': async (centre) => {
    centre.disks = 1;
    let lossesLeft = 2;
    centre.faults.set('copyMemoryAndSwitchOver', () => {
      if (lossesLeft-- > 0) throw new CodedError('runner/session-lost', 'started anew');
    });
    return move(centre);
  },
  'move-carried-on': async (centre) => {
    let lossesLeft = 4;
    centre.faults.set('copyMemoryAndSwitchOver', () => {
      if (lossesLeft-- > 0) throw new CodedError('runner/session-lost', 'started anew');
    });
    return move(centre);
  },
  'move-handed-over-again': async (centre) => {
    let isTorn = false;
    centre.faults.set('quiesced', () => {
      if (isTorn) return;
      isTorn = true;
      throw new CodedError('migration/torn', 'the link was lost');
    });
    return move(centre);
  },
  'evacuation-completed': async (centre) => {
    const vms = await vmsOn(centre, 3);
    centre.faults.set('checkTarget', ({ vm }, host) => {
      if (vm === vms[0] && host === target) throw new CodedError('preflight/memory', 'full');
    });
    let broken = false;
    centre.faults.set('switchover', () => {
      if (!broken) {
        broken = true;
        throw new CodedError('engine/failed', 'once');
      }
    });
    return evacuate({ cordon: true });
  },
  'evacuation-commanded': async (centre) => {
    await vmsOn(centre, 3);
    centre.copyMs = 1_500;
    return evacuate({ bandwidthBytesPerSecond: 8_000_000 }, async () => {
      await whileCopying(centre);
      await commandEvacuation(env.client, source, { kind: 'pause' });
      await commandEvacuation(
        env.client, source, { kind: 'set-bandwidth', bandwidthBytesPerSecond: 4_000_000 });
      await commandEvacuation(env.client, source, { kind: 'set-concurrency', concurrency: 3 });
      await commandEvacuation(env.client, source, { kind: 'resume' });
    });
  },
  'evacuation-cancelled': async (centre) => {
    await vmsOn(centre, 3);
    centre.copyMs = 60_000;
    return evacuate({}, async () => {
      await whileCopying(centre);
      await commandEvacuation(env.client, source, { kind: 'cancel', by: 'a test' });
    });
  },
  'evacuation-ahead': async (centre) => {
    await vmsOn(centre, 2);
    centre.copyMs = 6_000;
    return evacuate({ concurrency: 1 });
  },
  'move-telling-ahead': async (centre) => {
    await vmsOn(centre, 2);
    centre.copyMs = 6_000;
    await evacuate({ concurrency: 1 });
    const { status } = await viewEvacuation(env.client, source);
    return status.rows[0]?.migration ?? '';
  },
  'evacuation-carried': async (centre) => {
    await vmsOn(centre, 6);
    return evacuate({ historyEventsMax: 60 });
  },
  'evacuation-carried-early': async (centre) => {
    await vmsOn(centre, 1);
    return evacuate({ historyEventsMax: 1 });
  },
  'evacuation-cancelled-before-new-run': async (centre) => {
    await vmsOn(centre, 1);
    centre.copyMs = 60_000;
    return evacuate({ concurrency: 2, historyEventsMax: 1 }, async () => {
      await whileCopying(centre);
      await commandEvacuation(env.client, source, { kind: 'cancel', by: 'a test' });
    });
  },
  'move-damaged': async (centre) => {
    centre.damage = { ...plainReport('exact', 'a test'), kind: 'damaged', damagedPageCount: 1 };
    return move(centre);
  },
  'move-lost-before-settle': async (centre) => {
    let looks = 0;
    centre.faults.set('verifyTarget', () => {
      looks += 1;
      if (looks > 1) centre.since = 'vm/memory-lost';
    });
    return move(centre);
  },
  'move-failed-over': async (centre) => {
    Object.assign(centre, { disks: 1, shared: true });
    centre.faults.set('started', ({ vm }) => centre.failOver(vm, hostName('host-c')));
    return move(centre);
  },
  'move-failed-over-behind-settle': async (centre) => {
    Object.assign(centre, { disks: 1, shared: true });
    centre.faults.set('verifyTarget', async ({ vm }) => {
      if ((await centre.entry(vm))?.phase !== 'owned') return;
      await centre.failOver(vm, hostName('host-c'));
      centre.since = 'migration/taken-back';
    });
    return move(centre);
  },
  'move-unverified': async (centre) => {
    centre.faults.set('verifyTarget', () => { throw new CodedError('internal', 'a test'); });
    return move(centre);
  },
  'move-unverified-failed-over': async (centre) => {
    Object.assign(centre, { disks: 1, shared: true });
    centre.faults.set('verifyTarget', async ({ vm }) => {
      await centre.failOver(vm, hostName('host-c'));
      throw new CodedError('internal', 'a test');
    });
    return move(centre);
  },
  'move-silent-target': async (centre) => {
    centre.faults.set('verifyTarget', () => {
      centre.faults.clear();
      throw new FinalError('host/unreachable', 'silent');
    });
    return move(centre);
  },
  'resolve-damaged': async (centre) => {
    centre.damage = { ...plainReport('exact', 'a test'), kind: 'damaged', damagedPageCount: 1 };
    await move(centre);
    const vm = vmName(`db-${vmNumber}`);
    await runLifecycle(env.client, {
      step: 'resolve', input: { version: 1, vm, request: requestId('d1'), choice: 'accept' },
    });
    return lifecycleWorkflowId('resolve', vm, requestId('d1'));
  },
  'failover-of-vm': async (centre) => {
    const [vm] = await abandoned(centre, 1);
    await failoverVm(vm!, null);
    return lifecycleWorkflowId('failover', vm!, failoverRequest(1));
  },
  'failover-of-host': async (centre) => {
    await vmsOn(centre, 1);
    const [first, second, third] = await abandoned(centre, 3);
    centre.faults.set('startVm', ({ vm }) => {
      if (vm === second) throw new CodedError('vm/start-failed', 'no firmware');
    });
    return failoverHost({ concurrency: 2, after: [{ vm: first!, needs: third! }] });
  },
  // One that has just died, whose VM somebody else starts meanwhile.
  'failover-of-host-joined': async (centre) => {
    const [vm] = await abandoned(centre, 1, 0);
    centre.faults.set('startVm', () => sleep(9_000));
    void failoverVm(vm!, 'power is off');
    return failoverHost({ fenceProof: 'power is off' });
  },
  // Of two VMs one is for another site only; the other one goes back afterwards.
  'failover-of-site': async (centre, sites) => {
    await ofOtherSite(centre, sites);
    return siteFailoverId(siteA);
  },
  'failback-of-site': async (centre, sites) => {
    await ofOtherSite(centre, sites);
    await runToEnd(env.client, failbackWorkflow, { version: 1, site: siteA, graceMs: 0 });
    return siteFailbackId(siteA);
  },
  'plan-answered': async (centre) => {
    vmNumber += 1;
    const vm = await centre.runningVm(`db-${vmNumber}`, source);
    const request = requestId('p1');
    await runToEnd(env.client, planWorkflow, { version: 1, vm, target, request, policy: defaultPolicy });
    return planWorkflowId(vm, request);
  },
  'hosts-heard': async (centre) => {
    centre.heard.set(source, [{ host: target, isUp: true, room: null }]);
    const request = requestId('h1');
    await runWorkflow(env.client, { type: 'hearHosts', workflowId: hearHostsId(request),
      input: { version: 1, request, hosts: [source, hostName('host-gone')] } });
    return hearHostsId(request);
  },
  'migration-before-new-deadline': async (centre) => {
    const { workflowId, firstRunId } = await extended(centre);
    return [workflowId, firstRunId];
  },
  'migration-rejoined': async (centre) => (await extended(centre)).workflowId,
  'migration-closed-as-failed': failing('switchover', new CodedError('engine/failed', 'broken')),
  'migration-closed-as-canceled': async (centre) => {
    centre.copyMs = 60_000;
    return move(centre, async (id) => {
      await whileCopying(centre);
      await commandMigration(env.client, id, { kind: 'cancel', by: 'a test' });
    });
  },
  'migration-offline': async (centre) => {
    const [vm] = await vmsOn(centre, 1) as [VmName];
    await centre.control.propose([{ kind: 'desire', vm, epoch: 1, desired: 'stopped' }]);
    await short('migrateVm', 'stopped', { vm, target, request: 'r1' });
    return `migrate/${vm}/r1`;
  },
  'migration-invalid': () => short('migrateVm', 'invalid', { target }),
  'migration-placed': async (centre) => {
    const [vm] = await vmsOn(centre, 1);
    return short('migrateVm', `migrate/${vm}/r1`, { vm, request: 'r1' });
  },
  'migration-relay': async (centre) =>
    short('migrateVm', 'nightly', { vm: (await vmsOn(centre, 1))[0], target }),
  'migration-relayed': async (centre) => {
    const [vm] = await vmsOn(centre, 1);
    centre.copyMs = 6_000;
    await short('migrateVm', 'named', { vm, target, request: 'r1' });
    return `migrate/${vm}/r1`;
  },
  'evacuation-relay': async (centre) => {
    await vmsOn(centre, 1);
    return short('evacuateHost', 'weekly', { host: source });
  },
  'evacuation-cancelled-after-new-run': async (centre) => {
    await vmsOn(centre, 1);
    centre.copyMs = 60_000;
    return evacuate({}, async () => {
      await whileCopying(centre);
      const [migration] = centre.sessions.keys();
      await commandMigration(env.client, migration!, { kind: 'set-deadline', deadlineMs: 86_400_000 });
      await commandEvacuation(env.client, source, { kind: 'cancel', by: 'a test' });
    });
  },
  'evacuation-set-in-window': async (centre) => {
    await vmsOn(centre, 1);
    centre.copyMs = 2_000;
    return evacuate({ window: { fromMinute: 0, untilMinute: 0 } }, async () => {
      await whileCopying(centre);
      await commandEvacuation(
        env.client, source, { kind: 'set-bandwidth', bandwidthBytesPerSecond: 4_000_000 });
    });
  },
  'evacuation-deferred': async (centre) => {
    await vmsOn(centre, 1);
    const asked = Promise.withResolvers<void>();
    centre.forecastWindow = () => {
      asked.resolve();
      return { lowMs: 600_000, highMs: 1_200_000 };
    };
    const minute = Math.floor(Date.now() / 60_000) % 1_440;
    const window = { fromMinute: (minute + 1_380) % 1_440, untilMinute: (minute + 10) % 1_440 };
    return evacuate({ window }, async () => {
      await asked.promise;
      await sleep(1_500);
      await commandEvacuation(env.client, source, { kind: 'cancel', by: 'a test' });
    });
  },
  'evacuation-source-reboot': evacuationAfter('vm/memory-lost'),
  'evacuation-vm-down': evacuationAfter('vm/not-running'),
  'evacuation-no-target': async (centre) => {
    await vmsOn(centre, 5);
    return evacuate({ concurrency: 1, targets: [hostName('absent')] });
  },
  // Recorded while it waits for its second sweep.
  'sweep-scheduled': async () => {
    await createSchedules(env.client);
    const schedule = env.client.schedule.getHandle(sweepScheduleId);
    await schedule.trigger('SKIP');
    await sleep(5_000);
    await schedule.pause();
    return (await schedule.describe()).info.recentActions[0]?.action.workflow.workflowId ?? '';
  },
  'create-and-start': async (centre) => {
    await runLifecycle(env.client, {
      step: 'create',
      input: {
        version: 1, spec: centre.spec('fresh'), host: source, request: requestId('c1'), start: true,
      },
    });
    return lifecycleWorkflowId('create', vmName('fresh'), requestId('c1'));
  },
  'create-with-defaults': async (centre) => {
    centre.images.set(`${target}:/images/a.vmdk`, { format: 'vmdk', virtualBytes: 2 ** 30 });
    const spec = { name: 'short', memory: '1G', image: '/images/a.vmdk' };
    const input = { version: 1, spec, request: requestId('c2'), start: true } as const;
    return (await runLifecycle(env.client, { step: 'create', input })).workflowId;
  },
};

for (const [name, scene] of Object.entries(scenes)) {
  if (!isToRecord(name)) continue;
  const centre = await FakeDatacentre.open();
  const sites = new FakeSites(centre);
  const workers = await allWorkers({ env, centre });
  const [workflowId = '', runId] = [await scene(centre, sites)].flat();
  await saveHistory(name, env.client.workflow.getHandle(workflowId, runId));
  await workers.stop();
  await centre.close();
}
await env.teardown();
