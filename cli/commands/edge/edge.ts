/** `novacron edge list|show`: edge hosts, their pending commands, usage and events. */
import type { Command } from 'commander';
import type { EdgeHost, EdgeHostReport } from '../../../client/edge/edge-hosts.ts';
import { getEdgeHost, listEdgeHosts } from '../../../client/operations/hosts.ts';
import { edgeTiming } from '../../../contracts/edge/host.ts';
import { formatMillis } from '../../../contracts/units.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { table, type CommandResult } from '../../output.ts';

/** `--json` has them all. */
const shownEventCountMax = 20;

const timeOf = (ms: number): string => new Date(ms).toISOString().replace(/\.\d+/, '');

const stateOf = ({ state, silentForMs }: EdgeHost): string =>
  (state === 'absent' ? `absent for ${formatMillis(silentForMs)}` : state);

const section = (head: readonly string[], rows: readonly string[][]): readonly string[] =>
  (rows.length === 0 ? [] : ['', ...table(head, rows)]);

function list(hosts: readonly EdgeHost[]): CommandResult {
  return {
    exitCode: exitCodes.ok, fields: { hosts },
    lines: hosts.length === 0 ? ['no edge hosts; see `novacron join --help`'] : table(
      ['HOST', 'STATE', 'VMS', 'PENDING', 'FAILED'],
      hosts.map((host) => {
        const failedCount = host.pending.filter(({ failure }) => failure !== undefined).length;
        return [host.host, stateOf(host),
          ...[host.vmCount, host.pending.length - failedCount, failedCount].map(String)];
      })),
  };
}

function show(host: EdgeHostReport): CommandResult {
  const { pending, usage, events, droppedEventCount, clockOffsetMs, reportedAtMs } = host;
  const offsetMs = Math.abs(clockOffsetMs);
  return {
    exitCode: exitCodes.ok, fields: { ...host },
    lines: [
      `${host.host}: ${stateOf(host)}; last report ${reportedAtMs ? timeOf(reportedAtMs) : 'none'}`,
      ...offsetMs <= edgeTiming.clockOffsetMsMax ? [] : [`  warning: its clock is ${
        formatMillis(offsetMs)} ${clockOffsetMs > 0 ? 'ahead' : 'behind'}; set it on the host`],
      ...droppedEventCount === 0 ? [] : [`  ${droppedEventCount} events overflowed its spool`],
      ...section(['VM', 'COMMAND', 'SINCE', 'STATE'], pending.map(({ failure, ...one }) => [
        one.vm, one.command, timeOf(one.sinceMs),
        failure === undefined ? 'pending' : `failed: ${failure.code}: ${failure.detail}`])),
      ...section(['USAGE', 'TOTAL'], Object.entries(usage).map(([counter, seconds]) =>
        [counter.replace('Seconds', ''), formatMillis(seconds * 1_000)])),
      ...section(['HOST TIME', 'EVENT', 'VM', 'DETAIL'], events.slice(-shownEventCountMax)
        .map(({ atMs, kind, vm, text }) => [timeOf(atMs), kind, vm ?? '-', text])),
    ],
  };
}

export function addEdgeCommands(program: Command, context: Context): void {
  program.command('edge').description('inspect edge hosts');
  context.offer(listEdgeHosts, list);
  context.offer(getEdgeHost, show);
}
