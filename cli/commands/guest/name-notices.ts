/** Tells of what is set for a VM's name, and so passes from a deleted VM to the next one. */
import { schedulesNaming } from '../../../client/diagnosis/schedule-problems.ts';
import { readRetentionView } from '../../../client/recovery/retention-changes.ts';
import type { Context } from '../../context.ts';

/** The command has done its work, so a look-up that fails or is slow only costs the notice. */
const lookUpMsMax = 5_000;

export async function scheduleNotices({ backend }: Context, vm: string): Promise<string[]> {
  try {
    const client = await backend.temporal();
    const names =
      await client.withDeadline(Date.now() + lookUpMsMax, () => schedulesNaming(client, vm));
    return names.map((name) => `the schedule ${name} acts on any VM named ${vm}; to end that, run `
      + `\`novacron schedule delete ${name}\``);
  } catch {
    return [];
  }
}

export async function retentionNotices(
  context: Context, name: string, vm: string,
): Promise<string[]> {
  const closed = AbortSignal.any([context.closed, AbortSignal.timeout(lookUpMsMax)]);
  const view = await readRetentionView({ ...context, closed }, { name, points: false })
    .catch(() => null);
  const rule = view?.rules.find((one) => one.scope === 'vm' && one.name === vm);
  return rule === undefined ? [] : [`${name} keeps ${rule.tiers} of any VM named ${vm}; to end `
    + `that, run \`novacron retention set ${name} inherit --vm ${vm}\``];
}
