/** Scenario `cloud`: a database VM goes from its host through test clouds, and home again. */
import { formatBytes, formatMillis } from '../../../contracts/units.ts';
import type { ScenarioContext } from '../scenario.ts';
import { CloudStage, vm } from './stage.ts';

export async function run({ options: { route, guest }, tell }: ScenarioContext) {
  tell(`one host, and test clouds for ${route.join(', ')}; no real account is used`);
  const stage = (await CloudStage.raise(route)).lowerOnSignal();
  try {
    tell(`booting the ${guest} guest; a client writes to its Redis wherever it runs`);
    await stage.createVm(guest, { tell });
    const hops = [];
    for (const provider of [...route, 'host'] as const) {
      const to = provider === 'host' ? stage.lab.host(1).name : stage.nameOf(provider);
      let shown = '';
      const { figures: { downtimeMs }, cloud, warnings } = await stage.novacron.migrate(vm, {
        to, ...(guest === 'debian' ? { prepareGuest: true } : { trustGuest: true }),
        onProgress: ({ status: { waitingFor } }) => {
          if (waitingFor === null || waitingFor.what === shown) return;
          tell(`to ${to}: waiting for ${shown = waitingFor.what}`);
        },
      });
      const { bytesSent, changedBytes } = cloud!;
      hops.push({ provider, downtimeMs, bytesSent, changedBytes });
      for (const { code, detail } of warnings) tell(`warning: ${code}: ${detail}`);
      await stage.followVm();
      tell(`${vm} runs on ${to}: ${formatMillis(downtimeMs)} down, ${formatBytes(bytesSent)} sent`);
    }
    const { lostWrites, acknowledgedWrites, runningCopiesMax } = stage;
    const leftovers = stage.leftovers();
    for (const resource of leftovers) tell(`left behind: ${resource}`);
    const isSound = lostWrites === 0 && runningCopiesMax === 1 && leftovers.length === 0;
    return {
      outcome: isSound ? 'completed' as const : 'failed' as const, guest, hops, acknowledgedWrites,
      lostWrites, runningCopiesMax, leftovers: leftovers.length,
    };
  } finally {
    await stage.lower();
  }
}
