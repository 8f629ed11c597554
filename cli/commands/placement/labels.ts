/** `novacron host label` and `novacron vm label`, and the placement options of `vm create`. */
import { Option } from 'commander';
import { labelHost, labelVm } from '../../../client/operations/placement.ts';
import { repeated } from '../../../client/parse.ts';
import type { LabelChanges } from '../../../client/placement/labels.ts';
import { readEntry } from '../../../client/vms.ts';
import { placementPolicies } from '../../../contracts/placement/rules.ts';
import type { Labels, VmPlacement } from '../../../contracts/placement/rules.ts';
import { invalid, listOf, type Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { done, type CommandResult } from '../../output.ts';

export interface PlacementFlags {
  readonly rule?: readonly string[];
  readonly policy?: VmPlacement['policy'];
  readonly burst?: readonly string[];
}

export const placementOptions = (): Option[] => [
  new Option('--rule <rule>', 'placement rule, e.g. "apart app=web"; repeat it for several')
    .argParser(repeated),
  new Option('--policy <name>', 'placement policy; default: balanced').choices(placementPolicies),
  new Option('--burst <clouds>', 'clouds that it may reboot into if no host fits, comma-separated')
    .argParser((text) => listOf(text)),
];

/** Applies the flags to a placement; `none` removes the rules or the clouds. Unchecked. */
export function placementOf(
  { rule, policy, burst }: PlacementFlags, old: VmPlacement = {},
): VmPlacement | undefined {
  if ((rule ?? policy ?? burst) === undefined) return undefined;
  const unlessNone = <T>(given: readonly string[], value: T) =>
    (given.join() === 'none' ? undefined : value);
  return JSON.parse(JSON.stringify({
    ...old, ...(policy && { policy }), ...(rule && { rules: unlessNone(rule, rule) }),
    ...(burst && { burst: unlessNone(burst, { ...old.burst, clouds: burst }) }),
  })) as VmPlacement;
}

/** KEY=VALUE sets a label, and KEY- removes it. */
export const labelChangesOf = (words: readonly string[]): LabelChanges =>
  Object.fromEntries(words.map((word) => {
    const at = word.indexOf('=');
    if (at >= 0) return [word.slice(0, at), word.slice(at + 1)];
    if (word.endsWith('-')) return [word.slice(0, -1), null];
    throw invalid(word, 'write KEY=VALUE to set a label, or KEY- to remove it');
  }));

export const labelsText = (labels: Labels = {}): string =>
  Object.entries(labels).map(([key, value]) => `${key}=${value}`).join(', ') || 'none';

export const placementLines = ({ policy, rules = [], burst }: VmPlacement = {}): string[] => [
  ...(policy === undefined ? [] : [`  policy: ${policy}`]),
  ...rules.map((rule) => `  rule: ${rule}`),
  ...(burst === undefined ? [] : [`  bursts to: ${burst.clouds.join(', ')}`]),
];

type Flags = PlacementFlags & { readonly labels: readonly string[] };

async function label(context: Context, vm: string, flags: Flags): Promise<CommandResult> {
  const placement = placementOf(flags, (await readEntry(context, vm)).spec.placement);
  const result = await labelVm.run(context, { vm, set: labelChangesOf(flags.labels), placement });
  return {
    exitCode: exitCodes.ok, fields: { vm, ...result },
    lines: [`${vm}: ${labelsText(result.labels)}`, ...placementLines(result.placement),
      ...(result.violation === null ? []
        : [`it breaks ${result.violation}; \`novacron rebalance --apply\` moves it`])],
  };
}

const labelsHelp = 'KEY=VALUE sets a label, KEY- removes it';

export function addVmLabelCommand(context: Context): void {
  const command = context.offerWith(labelVm, ({ vm }, flags: Flags) => label(context, vm, flags))
    .description(`show or change labels and placement; ${labelsHelp}. --rule and --burst replace `
      + 'the earlier ones, and take "none"');
  for (const option of placementOptions()) command.addOption(option);
}

export function addHostLabelCommand(context: Context): void {
  context.offerWith(labelHost, async ({ host }, flags: Flags) => {
    const { labels } = await labelHost.run(context, { host, set: labelChangesOf(flags.labels) });
    return done({ host, labels }, `${host}: ${labelsText(labels)}`);
  }).description(`show or change labels; ${labelsHelp}`);
}
