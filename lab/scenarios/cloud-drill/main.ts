/** Scenario `cloud-drill`: one scheduled drill boots a protected VM in three test clouds. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { healthLine } from '../../../contracts/cloud/guest.ts';
import { providerOf } from '../../../contracts/cloud/places.ts';
import type { CloudName } from '../../../contracts/cloud/places.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { CloudStage, repository, vm } from '../cloud/stage.ts';
import type { ScenarioContext } from '../scenario.ts';

/** Protects the stage's VM, and returns the path of a plan that names all its clouds. */
export async function protectAndPlan(stage: CloudStage): Promise<string> {
  await stage.novacron.protections.protect(vm, { to: repository });
  const path = join(stage.lab.directories.data, 'plan.yaml');
  writeFileSync(path, JSON.stringify({
    name: 'shop', repository, clouds: [...stage.clouds.keys()],
    // The small guest runs from its initramfs, so its disk has no system to inspect.
    vms: [{ name: vm, guest: 'trust', checks: [{ console: healthLine }] }],
  }));
  return path;
}

export async function startStandbys({ novacron }: CloudStage, plan: string): Promise<void> {
  await novacron.clouds.standbys.start(plan);
  await pollUntil(async () => {
    const rows = (await novacron.clouds.standbys.get(plan)).map(({ vms }) => vms?.[0]);
    const failure = rows.find((row) => row?.failure)?.failure;
    if (failure) throw new Error(`${failure.code}: ${failure.detail}`);
    return rows.every((row) => row !== undefined);
  }, { timeoutMs: Infinity, intervalMs: 1_000 });
}

export async function run({ options: { route, json }, tell }: ScenarioContext) {
  tell(`one host, and test clouds for ${route.join(', ')}; no real account is used`);
  const stage = (await CloudStage.raise(route)).lowerOnSignal();
  try {
    const { schedules, drills, clouds } = stage.novacron;
    await stage.createVm('small');
    tell(`protecting ${vm} while a client writes to it`);
    const plan = await protectAndPlan(stage);
    tell('uploading its standby disks');
    await startStandbys(stage, plan);
    const { name } = await schedules.create('drill', plan, { cron: '0 3 * * *' });
    const { workflowId } = await schedules.trigger(name);
    tell(`the nightly schedule ${name} fires now: ${workflowId}, at ${stage.services.uiUrl}`);
    const { state, signed } = await drills.wait(workflowId);
    const sites = signed?.report.sites ?? [];
    for (const { site, failure, vms, notes } of sites) {
      tell(`${site}: ${(failure ?? vms[0]?.failure)?.detail ?? `cost ${notes['Estimated cost']}`}`);
    }
    await clouds.standbys.stop(plan);
    const leftovers = stage.leftovers();
    for (const resource of leftovers) tell(`left behind: ${resource}`);
    if (process.stdin.isTTY && !json) {
      tell(`read the drill at ${stage.services.uiUrl}; Enter removes the lab`);
      await once(process.stdin, 'data').finally(() => process.stdin.pause());
    }
    const isSound = state === 'passed' && leftovers.length === 0;
    return {
      outcome: isSound ? 'completed' as const : 'failed' as const,
      drills: sites.map(({ site, passed, achievedRpoMs, achievedRtoMs }) =>
        ({ provider: providerOf(site as CloudName), passed, achievedRpoMs, achievedRtoMs })),
      leftovers: leftovers.length,
    };
  } finally {
    await stage.lower();
  }
}
