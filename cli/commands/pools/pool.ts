/** `novacron pool …`. */
import type { Command } from 'commander';
import { failureOfError } from '../../../client/failure-of-error.ts';
import {
  createPool, deletePool, getPool, listPools, pausePool, resumePool, retryPool, setPool,
} from '../../../client/operations/pools/pools.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { poolSummary, type PoolView } from '../../../contracts/pools/view.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { done, printable, table, withNotices, type CommandResult } from '../../output.ts';

const pollEveryMs = 1_000;
const restingStates = ['steady', 'paused', 'stuck'];

const timeText = (atMs: number): string => new Date(atMs).toISOString().replace(/\.\d+/, '');

function loadText({ load, settings: { cpu, perMember } }: PoolView): string {
  if ((cpu ?? perMember) === undefined) return '-';
  const unit = cpu === undefined ? '' : ' %';
  return `${load === null ? 'no data' : load + unit} (target ${cpu ?? perMember}${unit})`;
}

const poolTable = (pools: readonly PoolView[]): string[] => [
  ...table(['POOL', 'STATE', 'SERVING', 'WANTED', 'RANGE', 'LOAD', 'TEMPLATE'], pools.map((one) => [
    one.name, one.state, String(one.servingCount), String(one.size),
    `${one.settings.min}-${one.settings.max}`, loadText(one), one.settings.template])),
  ...pools.flatMap(({ name, problems }) => problems.map((problem) => `${name}: ${problem}`)),
];

const poolResult = (pool: PoolView): CommandResult => ({
  exitCode: pool.state === 'stuck' ? exitCodes.degraded : exitCodes.ok, fields: pool,
  lines: [
    ...poolTable([pool]),
    ...pool.members.length === 0 ? [] : ['', ...table(
      ['MEMBER', 'PHASE', 'SINCE', 'ADDRESS', 'REVISION'], pool.members.map((one) => [
        one.vm, one.phase, timeText(one.sinceMs), one.address ?? '-',
        one.revision === pool.revision ? one.revision : `${one.revision} (outdated)`]))],
    ...pool.events.length === 0 ? [] : ['', ...table(['TIME', 'EVENT'],
      pool.events.map(({ atMs, text }) => [timeText(atMs), text]))],
  ],
});

async function waitFor(context: Context, first: PoolView): Promise<CommandResult> {
  const [{ world }, { name }] = [context, first];
  const result = await context.untilInterrupted(async (signal) => {
    let [pool, shown]: [PoolView | null, string] = [first, ''];
    while (pool !== null && !restingStates.includes(pool.state) && !signal.aborted) {
      const line = [poolSummary(pool), ...pool.events.slice(-1).map(({ text }) => text)].join('; ');
      if (line !== shown) world.stderr.write(`${printable(line)}\n`);
      shown = line;
      await world.sleep(pollEveryMs);
      pool = await getPool.run(context, { name }).catch((error: unknown) => {
        if (failureOfError(error).code === 'api/unknown') return null;
        throw error;
      });
    }
    return pool === null ? done({ name, state: 'deleted' }, `deleted ${name}`) : poolResult(pool);
  });
  return result ?? { exitCode: exitCodes.interrupted, fields: {}, lines: ['', `${name} goes on`] };
}

const begun = (pool: PoolView, what: string): CommandResult =>
  done(pool, `${what} ${pool.name}; follow it with \`novacron pool show ${pool.name} --wait\``);

export function addPoolCommands(program: Command, context: Context): void {
  const { offer, offerWith } = context;
  program.command('pool').description('run groups of equal VMs that follow their load');
  offer(createPool, (pool) => withNotices(begun(pool, 'stored the pool'), pool.notices));
  offer(setPool, (pool) => withNotices(begun(pool, 'changed'), pool.notices));
  offer(listPools, (pools) => done({ pools }, ...pools.length > 0 ? poolTable(pools)
    : ['no pools; create one with `novacron pool create`']));
  offer(getPool, (pool, _, { wait }: { wait?: true }) =>
    (wait ? waitFor(context, pool) : poolResult(pool)))
    .option('--wait', 'wait until it is steady, paused, deleted or stuck (exit code 9)');
  offer(pausePool, (pool) => done(pool, `paused ${pool.name}`));
  offer(resumePool, (pool) => begun(pool, 'resumed'));
  offer(retryPool, (pool) => begun(pool, 'retrying'));
  offerWith(deletePool, async (input, { yes }: { yes?: true }) => {
    if (yes) return begun(await deletePool.run(context, input), 'deleting');
    const { name, members } = await getPool.run(context, input);
    throw new CodedError('input/invalid', `this deletes the members of ${name} (${
      members.length}) and their disks; confirm with --yes`);
  }).option('--yes', 'confirm that the disks are deleted');
}
