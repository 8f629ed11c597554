/** What the campaign disturbs. Each runs the product's workflow code. */
import { patchedDisk } from '../../../cloud-adapters/probe-disk.ts';
import { requestId } from '../../../contracts/identity.ts';
import { recoveryPlan } from '../../../contracts/recovery/plan.ts';
import { mib } from '../../../contracts/units.ts';
import { parseMigrateVmInput } from '../../../contracts/workflow-input.ts';
import { migrateWithCloud } from '../../../workflows/cloud/cloud-move.ts';
import { drillInCloud } from '../../../workflows/cloud/drill-in-cloud.ts';
import { MigrationRun } from '../../../workflows/migration/migration-run.ts';
import { recoverVms } from '../../../workflows/recovery/recover-vms.ts';
import { hostA, vm } from '../ledger-fixtures.ts';
import { repository } from './site.ts';
import { banner } from './stage.ts';
import type { Stage } from './stage.ts';

export interface Scenario {
  /** Runs undisturbed. */
  setUp?(stage: Stage): unknown;
  /** Returns null if it has ended as it does without faults, and else what happened. */
  run(stage: Stage): Promise<unknown>;
  /** The first activity to disturb, if another scenario covers the earlier ones. */
  readonly from?: string;
  /** Set if the operator repeats it after a failure. It must then succeed. */
  readonly isRepeated?: true;
}

async function move(target: string, expected: string, health: object = {}) {
  const cloud = { guest: 'trust', healthText: banner, ...health };
  const outcome = await migrateWithCloud(new MigrationRun(parseMigrateVmInput(
    { vm, target, cloud }, { runId: requestId('campaign'), isScheduled: false })));
  return (outcome.kind === 'failed' ? outcome.failure.code : outcome.kind) === expected ? null : outcome;
}

const onHost = ({ site }: Stage): void => site.createVm();

async function inCloud(stage: Stage): Promise<void> {
  onHost(stage);
  await move(stage.name, 'completed');
}

const planFor = ({ name }: Stage) => recoveryPlan.parse(
  { name: 'shop', repository, clouds: [name], vms: [{ name: vm, guest: 'trust', checks: [{ console: banner }] }] });

async function abandonDrill({ adapter, name, site, cloud: { instanceType } }: Stage): Promise<void> {
  const key = { run: 'drill-abandoned', name: 'vm' };
  site.runs.set(key.run, { cloud: name, run: key.run, workflow: 'terminated' });
  const disks = [await adapter.write({ key, source: patchedDisk(mib, []) })];
  const network = await adapter.isolate(key);
  const { id } =
    await adapter.launch(await adapter.prepare({ key, instanceType, firmware: 'bios', disks, network }));
  await adapter.capture(id, key);
}

export const scenarios: Readonly<Record<string, Scenario>> = {
  'move in': { setUp: onHost, run: ({ name }) => move(name, 'completed') },
  'undone move in': {
    setUp: onHost, from: 'revokeInstance',
    run: ({ name }) => move(name, 'cloud/unhealthy', { healthText: 'never', bootTimeout: '1s' }),
  },
  'move out': { setUp: inCloud, run: () => move(hostA, 'completed') },
  'undone move out': {
    setUp: inCloud, from: 'startInstance',
    run: ({ site }) => {
      site.isHealthy = false;
      return move(hostA, 'cloud/unhealthy');
    },
  },
  'drill': {
    from: 'isolateNetwork',
    run: async (stage) => {
      const drill = await drillInCloud({ plan: planFor(stage), tag: 'campaign', site: stage.name });
      return drill.passed ? null : { ...drill, timeline: [] };
    },
  },
  'recovery': {
    from: 'uploadDisks', isRepeated: true,
    run: async (stage) => {
      const { rows: [row], failure } = await recoverVms(
        { plan: planFor(stage), to: stage.name, acceptLoss: true, throwOnFailure: false });
      return failure ?? (row?.state === 'healthy' ? null : row?.failure);
    },
  },
  'sweep': { setUp: abandonDrill, isRepeated: true, run: (stage) => stage.sweep() },
};
