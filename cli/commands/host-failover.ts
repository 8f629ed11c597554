/**
 * `novacron host failover HOST` and `novacron site failover SITE`: all VMs of what is gone, by one
 * workflow that goes on without this command; given again it joins that one. What only that host
 * can start is told.
 */
import type { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import { defaultHostFailoverPolicy, failoverId } from '../../contracts/host-failover.ts';
import type {
  FailoverOutcome, HostFailoverPolicy, HostFailoverRow, OfHost, OfSite, StartOrder,
} from '../../contracts/host-failover.ts';
import { limits } from '../../contracts/limits.ts';
import { formatMillis } from '../../contracts/units.ts';
import { listOf, readCount, readHostName, readSiteName, readVmName } from '../context.ts';
import type { Context } from '../context.ts';
import { exitCodeOfHost, exitCodes } from '../exit-codes.ts';
import { failoverPartsText } from '../failover-parts.ts';
import { printable, table } from '../output.ts';
import type { CommandResult } from '../output.ts';

interface Options {
  readonly to?: string;
  readonly fence?: string;
  readonly first?: string;
  readonly after?: string;
  readonly concurrency?: string;
  readonly watch?: boolean;
  readonly offered?: boolean;
}

/** Between two looks with --watch. */
const pollEveryMs = 1_000;

/** "web=db": web starts once db runs. */
function readOrder(text: string): StartOrder {
  const [vm = '', needs = '', ...more] = text.split('=');
  if (more.length === 0) return { vm: readVmName(vm), needs: readVmName(needs) };
  throw new CodedError('input/invalid', `--after ${JSON.stringify(text.slice(0, 80))}: write A=B`);
}

const policyOf = ({ to, fence, first, after, concurrency }: Options): HostFailoverPolicy => ({
  targets: to === undefined ? null : listOf(to).map(readHostName),
  first: listOf(first).map(readVmName), after: listOf(after).map(readOrder),
  fenceProof: fence ?? null,
  concurrency: concurrency === undefined ? defaultHostFailoverPolicy.concurrency : readCount({
    text: concurrency, option: '--concurrency', min: 1, max: limits.failoverConcurrencyMax }),
});

/** A name that no VM has would be an order that nobody keeps; one that no host has, no room. */
async function checkNames(context: Context, policy: HostFailoverPolicy): Promise<void> {
  const { first, after, targets } = policy;
  const named = [...first, ...after.flatMap(({ vm, needs }) => [vm, needs])];
  if (named.length === 0 && targets === null) return;
  const ledger = await context.backend.ledger();
  const [vms, hosts] = await Promise.all([ledger.listVms(), ledger.listHosts()]);
  const unknownVm = named.find((name) => !vms.some(({ vm }) => vm === name));
  if (unknownVm !== undefined) throw new CodedError('vm/unknown', unknownVm);
  const unknownHost = targets?.find((name) => !hosts.some(({ facts }) => facts.name === name));
  if (unknownHost !== undefined) throw new CodedError('host/unknown', unknownHost);
}

function rowText(row: HostFailoverRow): string {
  const { state, target, startedAtMs, endedAtMs, parts, failure } = row;
  if (failure !== null) return `${failure.code}: ${failure.detail}`;
  return state !== 'running' ? state : `runs on ${target ?? '?'}, ${parts === undefined
    ? `after ${formatMillis((endedAtMs ?? 0) - (startedAtMs ?? 0))}` : failoverPartsText(parts)}`;
}

const nameOf = (of: OfHost | OfSite): string => ('host' in of ? of.host : `site ${of.site}`);

/** Waits for the end, null at Ctrl-C; with `watch` each VM is told as soon as its end is known. */
async function follow(
  { world, backend }: Context, of: OfHost | OfSite, watch: boolean,
): Promise<FailoverOutcome | null> {
  const workflows = await backend.workflows();
  const outcome = workflows.outcomeOfFailover(of);
  const interrupted = world.interrupted.then(() => null);
  const told = new Set<string>();
  const lookIsDue = (): Promise<'look'> => world.sleep(pollEveryMs).then(() => 'look');
  for (;;) {
    const end = await Promise.race([outcome, interrupted, ...(watch ? [lookIsDue()] : [])]);
    if (end !== 'look') return end;
    // Temporal may be away for a moment: the outcome is waited for in any case.
    const rows = (await workflows.failoverStatus(of).catch(() => null))?.rows ?? [];
    for (const row of rows.filter(({ vm, state }) =>
      state !== 'waiting' && state !== 'starting' && !told.has(vm))) {
      told.add(row.vm);
      world.stderr.write(`${printable(`${row.vm} ${rowText(row)}`)}\n`);
    }
  }
}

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
      ...(rows.length === 0 ? failure === null ? [`nothing is to run on ${nameOf(of)}`] : [] : [
        `${runningCount} of ${rows.length} VMs run elsewhere, after ${formatMillis(totalMs)}`,
        ...table(['VM', 'RESULT'], rows.map((row) => [row.vm, rowText(row)]))]),
      ...(workflowUrl === null ? [] : [`  ${workflowUrl}`]),
    ],
  };
}

async function failover(
  context: Context, of: OfHost | OfSite, options: Options,
): Promise<CommandResult> {
  const policy = policyOf(options);
  await checkNames(context, policy);
  const workflows = await context.backend.workflows();
  const offeredOnly = options.offered === true;
  const { joined } = await workflows.startFailover('host' in of ? { version: 1, ...of, policy }
    : { version: 1, ...of, offeredOnly, policy: { ...policy, fenceProof: null } });
  if (joined) {
    context.world.stderr.write(
      `joined the failover of ${nameOf(of)} that runs, with its own options\n`);
  }
  const workflowId = failoverId(of);
  const workflowUrl = workflows.workflowUrl({ workflowId, runId: null });
  const outcome = await follow(context, of, options.watch === true);
  const again = 'host' in of ? `host failover ${of.host}` : `site failover ${of.site}`;
  return outcome !== null ? resultOf(of, outcome, workflowUrl) : {
    exitCode: exitCodes.interrupted,
    fields: { outcome: 'running', workflowId, workflowUrl, ...of },
    lines: ['', `it goes on; look again with: novacron ${again} --watch`],
  };
}

const withOptions = (command: Command): Command => command
  .option('--to <hosts>', 'only to these hosts, separated by commas; else each to the emptiest '
    + 'that can take it')
  .option('--first <vms>', 'before all others, separated by commas')
  .option('--after <pairs>', 'web=db,app=db: web and app start once db runs')
  .option('--concurrency <count>', `at a time, 1 to ${limits.failoverConcurrencyMax}; `
    + `${defaultHostFailoverPolicy.concurrency} if not said`)
  .option('--watch', 'tell each VM as soon as it runs, or can not');

export function addHostFailoverCommand(host: Command, context: Context): void {
  context.act(withOptions(host.command('failover <host>')
    .description('start its VMs on other hosts, when it is gone; tells which ones wait for it'))
    .option('--fence <how>', 'how you know that it runs them no more, e.g. "power is off"; else '
      + 'the end of each lease is waited for'),
  (name: string, options: Options) => failover(context, { host: readHostName(name) }, options));
}

export function addSiteFailoverCommand(site: Command, context: Context): void {
  context.act(withOptions(site.command('failover <site>')
    .description('start the VMs of another site on hosts of this one, when its lease is over'))
    .option('--offered', 'it is there: only what it or this site has offered, by `site failback`'),
  (name: string, options: Options) => failover(context, { site: readSiteName(name) }, options));
}
