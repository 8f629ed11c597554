/**
 * `novacron host failover HOST` and `novacron site failover SITE`: restart all VMs of a failed host
 * or site. The workflow outlives the command, and repeating the command joins it. VMs that only the
 * failed host can start are reported.
 */
import type { ResultOf } from '../../client/definition.ts';
import { failoverHost, failoverSite } from '../../client/operations/failovers.ts';
import { failoverId } from '../../contracts/host-failover.ts';
import type {
  FailoverOutcome, FailoverStatus, HostFailoverRow, OfHost, OfSite,
} from '../../contracts/host-failover.ts';
import { formatMillis } from '../../contracts/units.ts';
import { readHostName, readSiteName, type Context } from '../context.ts';
import { exitCodeOfHost, exitCodes } from '../exit-codes.ts';
import { failoverPartsText } from '../failover-parts.ts';
import { printable, table, warningLines, type CommandResult } from '../output.ts';

function rowText(row: HostFailoverRow): string {
  const { state, target, startedAtMs, endedAtMs, parts, failure } = row;
  if (failure !== null) return `${failure.code}: ${failure.detail}`;
  return state !== 'running' ? state : `runs on ${target ?? '?'}, ${parts === undefined
    ? `after ${formatMillis((endedAtMs ?? 0) - (startedAtMs ?? 0))}` : failoverPartsText(parts)}`;
}

const nameOf = (of: OfHost | OfSite): string => ('host' in of ? of.host : `site ${of.site}`);

function resultOf(
  of: OfHost | OfSite, outcome: FailoverOutcome, workflowUrl: string | null,
): CommandResult {
  const { kind, rows, totalMs, failure } = outcome;
  const runningCount = rows.filter(({ state }) => state === 'running').length;
  return {
    exitCode: exitCodeOfHost(outcome),
    fields: { outcome: kind, workflowId: failoverId(of), workflowUrl, ...of, totalMs,
      vms: rows, ...(failure === null ? {} : { failure }) },
    lines: [
      ...(failure === null ? [] : [
        `${failure.message} (${failure.code}): ${failure.detail}`,
        `  what to do: ${failure.remedy}`]),
      ...(rows.length === 0 ? failure === null ? [`no VM to restart from ${nameOf(of)}`] : [] : [
        `${runningCount} of ${rows.length} VMs run elsewhere, after ${formatMillis(totalMs)}`,
        ...table(['VM', 'RESULT'], rows.map((row) => [row.vm, rowText(row)]))]),
      ...rows.flatMap(({ vm, warnings }) => warningLines(warnings, vm)),
      ...('host' in of && rows.some(({ state }) => state === 'needs-host')
        ? [`protected VMs need not wait: see \`novacron vm stranded --host ${of.host}\``] : []),
      ...(workflowUrl === null ? [] : [`  ${workflowUrl}`]),
    ],
  };
}

async function follow(
  context: Context, run: ResultOf<typeof failoverHost>, of: OfHost | OfSite, watch?: boolean,
): Promise<CommandResult> {
  const { id: workflowId, url: workflowUrl, joined } = run;
  if (joined) {
    context.world.stderr.write(
      `joined the running failover of ${nameOf(of)}, which keeps its own options\n`);
  }
  const printed = new Set<string>();
  const printEnded = ({ rows }: FailoverStatus): void => {
    for (const row of rows) {
      if (row.state === 'waiting' || row.state === 'starting' || printed.has(row.vm)) continue;
      printed.add(row.vm);
      context.world.stderr.write(`${printable(`${row.vm} ${rowText(row)}`)}\n`);
    }
  };
  const outcome = await context.untilInterrupted(
    (signal) => run.wait({ signal, onProgress: watch ? printEnded : undefined }));
  const again = 'host' in of ? `host failover ${of.host}` : `site failover ${of.site}`;
  return outcome !== null ? resultOf(of, outcome, workflowUrl) : {
    exitCode: exitCodes.interrupted,
    fields: { outcome: 'running', workflowId, workflowUrl, ...of },
    lines: ['', `the failover continues; watch it with: novacron ${again} --watch`],
  };
}

const watchOption = ['--watch', 'print each VM as soon as it runs or fails'] as const;

export function addHostFailoverCommand(context: Context): void {
  context.offer(failoverHost, (run, { host }, { watch }: { watch?: boolean }) =>
    follow(context, run, { host: readHostName(host) }, watch)).option(...watchOption);
}

export function addSiteFailoverCommand(context: Context): void {
  context.offer(failoverSite, (run, { site }, { watch }: { watch?: boolean }) =>
    follow(context, run, { site: readSiteName(site) }, watch)).option(...watchOption);
}
