/** Results of the link campaign: a JSON line a run, which of them count, and their page. Pure. */
import { z } from 'zod';
import { quantile } from '../../../lib/quantile.ts';
import { markdownTable } from '../../../lib/table.ts';
import { groupedBy, medianAndWorst, megabytes, outcomesOf, seconds } from '../coverage-page.ts';
import { known, linesOf } from '../results.ts';
import { linkFaults, linkPhases, nameOfLinkCell } from './cells.ts';

const linkRunRecord = z.object({
  outcome: z.string(), violations: z.array(z.string()), guestVerified: z.boolean(),
  /** How Temporal says that the move ended, and how long after the fault. */
  told: z.string(), endedMs: z.number().nullable(),
  /** The fault came after its phase had begun and before it was over. */
  wasInPhase: z.boolean(),
  /** By the fault itself, both ways; not those that a full queue dropped. */
  packetsLost: z.int(), lanesKilled: z.int(),
  /** Put on the link by the source: in all, since the fault came, and what the link lost of it. */
  bytesSent: z.number(), bytesAfterFault: z.number(), bytesLost: z.number(),
  /** As the move's outcome has them; null where it was not completed. */
  copyMode: z.string().nullable(), modeChanges: z.int().nullable(),
  downtimeMs: z.number().nullable(), exactness: z.string().nullable(), tornCount: z.int(),
});
export type LinkRunRecord = z.infer<typeof linkRunRecord>;

/** One line of the file; it holds the run's plan, too. */
export const linkRunLine = linkRunRecord.extend({
  kind: z.literal('link-run'), commit: z.string(), seed: z.int(), run: z.int(),
  phase: z.enum(linkPhases), fault: z.enum(linkFaults), wholeMs: z.number(),
});
export type LinkRunLine = z.infer<typeof linkRunLine>;

/** More than the checks after a move send: pages were still missing. */
const postCopyBytesMin = 5e5;

/** Whether a fault was done to a copy under way, and left its mark. Other runs don't count. */
export function hasHit(line: LinkRunLine): boolean {
  const wereMissing = line.copyMode !== 'pre-copy' && line.bytesAfterFault >= postCopyBytesMin;
  if (!line.wasInPhase || (line.phase === 'post-copy' && !wereMissing)) return false;
  switch (line.fault) {
    case 'none': return false;
    case 'cut': case 'cut-and-cancel': case 'loss-burst': return line.packetsLost > 0;
    case 'lane-killer': return line.lanesKilled > 0;
    case 'mode-change': return line.modeChanges !== 0;
    case 'rate-steps': return true;
  }
}

/**
 * What a completed move sent beyond the median of the controls of its commit and kind of copy; may
 * be below 0. Null without a control, and of a move that was undone.
 */
export function bytesSentAgain(line: LinkRunLine, all: readonly LinkRunLine[]): number | null {
  const controls = all.filter(({ fault, commit, copyMode }) =>
    fault === 'none' && commit === line.commit && copyMode === line.copyMode);
  if (line.copyMode === null || controls.length === 0) return null;
  return line.bytesSent - quantile(controls.map(({ bytesSent }) => bytesSent), 0.5);
}

function table(runs: readonly LinkRunLine[], all: readonly LinkRunLine[]): string[] {
  const rows = groupedBy(runs, nameOfLinkCell).map(([name, of]) => {
    const bytes = (pick: (line: LinkRunLine) => number | null): string =>
      medianAndWorst(known(of.map(pick)), megabytes);
    return [
      name, of.length, outcomesOf(of),
      medianAndWorst(known(of.map(({ endedMs }) => endedMs)), seconds),
      bytes((line) => line.bytesSent), bytes((line) => line.bytesLost),
      bytes((line) => bytesSentAgain(line, all)),
    ];
  });
  const head = ['fault', 'runs', 'outcomes', 'ended after', 'sent', 'lost', 'sent again'];
  return markdownTable(head, rows);
}

const listOf = (lines: readonly LinkRunLine[]): string[] => (lines.length === 0 ? ['None.']
  : lines.map((line) => `- run ${line.run}, ${nameOfLinkCell(line)} (${line.commit}): ${
    [line.told, ...line.violations].join('; ')}`));

/** Text of docs/measurements/faults-link.md for the text of the file of results. */
export function linkPage(results: string): string {
  const all = linesOf(results, linkRunLine);
  const [hits, controls] = [all.filter(hasHit), all.filter(({ fault }) => fault === 'none')];
  const tally = (nameOf: (line: LinkRunLine) => string | null): string =>
    [...Map.groupBy(hits, nameOf)].filter(([name]) => name !== null)
      .map(([name, of]) => `${name} (${of.length})`).join(', ');
  return [
    '# Link fault results', '',
    'Generated from [faults-link.jsonl](faults-link.jsonl) by `node infra/docs/generate.mjs`;',
    '[the guide](../testing/faults.md#the-link) explains the faults.', '',
    `${hits.length} runs in which a fault hit a copy under way: ${outcomesOf(hits)}. The guest was `
      + `verified in ${hits.filter(({ guestVerified }) => guestVerified).length}. Not counted: `
      + `${controls.length} controls, and ${all.length - hits.length - controls.length} runs in `
      + 'which the fault came too late or had no effect.', '',
    `Outcome of verification: ${tally(({ exactness }) => exactness)}.`, '',
    `Commits: ${tally(({ commit }) => commit)}.`, '',
    '## Violations in any run', '',
    ...listOf(all.filter(({ violations }) => violations.length > 0)), '',
    '## Migrations that were aborted without being cancelled', '',
    ...listOf(all.filter(({ outcome, told }) => outcome === 'stayed' && told !== 'cancelled')), '',
    '## Outcomes', '',
    'Figures are median and worst; `none` rows are controls. *Sent* includes headers, *lost* is',
    'what the link dropped, and *sent again* is the excess over the controls\' median.', '',
    ...table([...hits, ...controls], all), '',
  ].join('\n');
}
