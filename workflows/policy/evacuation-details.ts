/** Markdown summary of an evacuation for Temporal's UI. Pure. */
import type {
  EvacuationOutcome, EvacuationRow, EvacuationStatus,
} from '../../contracts/evacuation.ts';

/** Lines of VMs that are named; more are counted. */
const namedMax = 20;

const time = (ms: number): string => new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');

function outcomeText(outcome: EvacuationOutcome): string {
  const { kind, movedCount, skipped, by, failure, totalMs } = outcome;
  const figures = `${movedCount} moved, ${skipped.length} still there, `
    + `${(totalMs / 1_000).toFixed(1)} s`;
  if (kind === 'cancelled') return `**cancelled** by ${by ?? '?'}: ${figures}`;
  if (failure !== null) {
    return `**failed**: ${failure.message} (\`${failure.code}\`): ${failure.detail}. `
      + failure.remedy;
  }
  return `**${kind}**: ${figures}`;
}

function vmLine({ vm, state, target, migration, failure }: EvacuationRow): string {
  if (state === 'moving') return `- \`${vm}\` → \`${target ?? '?'}\` (\`${migration ?? '?'}\`)`;
  const why = failure === null ? ''
    : `: ${failure.message} (\`${failure.code}\`) ${failure.detail}`;
  return `- \`${vm}\` **${state}**${why}`;
}

/** The first lines as one paragraph, and how many more there are. */
export const firstOf = (lines: readonly string[]): string[] => [
  ...(lines.length === 0 ? [] : [lines.slice(0, namedMax).join('\n')]),
  ...(lines.length > namedMax ? [`and ${lines.length - namedMax} more`] : []),
];

/** The state, the counts, the current wait and the VMs that need attention. */
export function evacuationDetails(status: EvacuationStatus): string {
  const { host, phase, paused, rows, opensAtMs, waitingFor, outcome } = status;
  const count = (state: EvacuationRow['state']): number =>
    rows.filter((row) => row.state === state).length;
  const shown = rows.filter(({ state, failure }) => state === 'moving' || state === 'skipped'
    || state === 'busy' || (state === 'waiting' && failure !== null));
  return [
    outcome === null ? `\`${host}\`: **${paused ? 'paused' : phase}**`
      : `\`${host}\`: ${outcomeText(outcome)}`,
    `${rows.length} VMs: ${count('moved')} moved, ${count('moving')} moving, `
      + `${count('waiting')} waiting, ${count('busy')} busy, ${count('left')} left, `
      + `${count('skipped')} skipped`,
    ...(outcome === null && opensAtMs !== null ? [`migrations start at ${time(opensAtMs)}`] : []),
    ...(outcome === null && waitingFor !== null ? [`waiting for ${waitingFor.what}`] : []),
    ...firstOf(shown.map(vmLine)),
    ...firstOf((status.refused ?? []).map(({ vm, command, failure }) =>
      `- \`${vm}\` refused ${command} (\`${failure.code}\`): ${failure.detail}`)),
  ].join('\n\n');
}
