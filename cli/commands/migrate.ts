/** `novacron migrate`: asks for a move and, with --watch, follows it to its end. */
import { Option } from 'commander';
import type { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import { engines, type Engine } from '../../contracts/migration/engine.ts';
import { defaultVerification, verificationModes } from '../../contracts/migration/verification.ts';
import type { VerificationMode } from '../../contracts/migration/verification.ts';
import { limits } from '../../contracts/limits.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import type { MigrationPolicy } from '../../contracts/migration.ts';
import { pathModes } from '../../contracts/migration/path-mode.ts';
import { transports, type Transport } from '../../contracts/migration/transport.ts';
import type { PathMode } from '../../contracts/migration/path-mode.ts';
import type { RemoteTarget } from '../../contracts/migration/remote-target.ts';
import type { HostName, MigrationId } from '../../contracts/identity.ts';
import {
  readBandwidth, readCount, readDurationMs, readHostName, readRequestId, readSiteName, readVmName,
} from '../context.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import type { CommandResult } from '../output.ts';
import { moveResult } from '../summary.ts';
import { watchMigration } from '../watch.ts';
import { planMove } from './plan.ts';

/** What may be said of a move; absent ones are the defaults. */
export interface PolicyOptions {
  readonly downtimeBudget?: string;
  readonly bandwidth?: string;
  readonly postCopy?: MigrationPolicy['postCopy'];
  readonly deadline?: string;
  readonly lanes?: string;
  readonly engine?: Engine;
  readonly exactness?: VerificationMode;
  readonly mode?: PathMode;
  readonly share?: string;
  readonly transport?: Transport;
  readonly rdma?: boolean;
  readonly throttle?: string;
}
export interface MigrateOptions extends PolicyOptions {
  readonly to: string;
  readonly at?: string;
  readonly watch?: boolean;
  readonly plan?: boolean;
  readonly request?: string;
}

/** A downtime budget beyond a minute is not a live move. */
const downtimeBudgetMsMax = 60_000;

/** Downtime budget as typed. */
export function readDowntimeBudgetMs(text: string): number {
  const value = readDurationMs({ text, option: '--downtime-budget', bareUnit: 'ms' });
  if (value >= 1 && value <= downtimeBudgetMsMax) return value;
  throw new CodedError('input/invalid', `--downtime-budget ${text}: write 1ms to 60s`);
}

/** The policy of a move as typed. */
export function policyOf(options: PolicyOptions): MigrationPolicy {
  const { downtimeBudget, bandwidth, postCopy, deadline, lanes, exactness, mode, rdma } = options;
  return {
    downtimeBudgetMs: downtimeBudget === undefined
      ? defaultPolicy.downtimeBudgetMs : readDowntimeBudgetMs(downtimeBudget),
    bandwidthBytesPerSecond: bandwidth === undefined
      ? defaultPolicy.bandwidthBytesPerSecond : readBandwidth(bandwidth),
    postCopy: postCopy ?? defaultPolicy.postCopy,
    deadlineMs: deadline === undefined ? defaultPolicy.deadlineMs
      : readDurationMs({ text: deadline, option: '--deadline', bareUnit: 's' }),
    laneCount: lanes === undefined ? defaultPolicy.laneCount
      : readCount({ text: lanes, option: '--lanes', min: 1, max: limits.laneCountMax }),
    exactness: exactness ?? defaultVerification,
    ...(options.engine === undefined ? {} : { engine: options.engine }),
    ...(mode === undefined ? {} : { pathMode: mode }),
    ...(options.share === undefined ? {} : { sharePercent: readCount({
      text: options.share.replace(/%$/, ''), option: '--share', min: 1, max: 99 }) }),
    ...(options.transport === undefined ? {} : { transport: options.transport }),
    ...(rdma === true ? { rdma } : {}),
    ...(options.throttle === undefined ? {} : { throttlePercentMax: readCount({
      text: options.throttle.replace(/%$/, ''), option: '--throttle', min: 0,
      max: limits.throttlePercentMax }) }),
  };
}

/** Follows a move and answers its closing summary; Ctrl-C looks away and leaves it running. */
export async function watchToEnd(
  { context, migration, runId }: {
    readonly context: Context; readonly migration: MigrationId; readonly runId: string | null;
  },
): Promise<CommandResult> {
  const { world, backend } = context;
  const workflows = await backend.workflows();
  const url = workflows.workflowUrl({ workflowId: migration, runId });
  const links = { workflowId: migration, runId, workflowUrl: url };
  const outcome = await Promise.race([
    watchMigration({ workflows, migration, sink: world.stderr, clock: world }),
    world.interrupted.then(() => null),
  ]);
  if (outcome !== null) return moveResult(outcome, links);
  return {
    exitCode: exitCodes.interrupted,
    fields: { outcome: 'running', ...links },
    lines: ['', `the move goes on; look again with: novacron migration watch ${migration}`],
  };
}

/** HOST, or SITE/HOST with the address at which that one's runner listens for others. */
function readTarget(
  { to, at }: Pick<MigrateOptions, 'to' | 'at'>,
): { readonly target: HostName; readonly far?: RemoteTarget } {
  const [site = '', host] = to.split('/');
  if (host === undefined && at === undefined) return { target: readHostName(to) };
  const [, address = '', port = ''] = /^(.+):(\d{1,5})$/.exec(at ?? '') ?? [];
  if (host === undefined || address === '') {
    throw new CodedError('input/invalid', 'a host of another site is --to SITE/HOST '
      + '--at ADDRESS:PORT: what `peer` says in its configuration');
  }
  const far = { site: readSiteName(site), address, port: Number(port) };
  return { target: readHostName(host), far };
}

/**
 * Starts the move, or joins the one of the same request; with `watch` to its end. With `plan` it
 * only says what it would be like.
 */
export async function migrate(
  context: Context, vmText: string, options: MigrateOptions,
): Promise<CommandResult> {
  const { world, backend } = context;
  const vm = readVmName(vmText);
  const { target, far } = readTarget(options);
  const request = readRequestId({ text: options.request, world });
  const policy = policyOf(options);
  if (options.plan === true && far !== undefined) {
    throw new CodedError('input/invalid', '--plan asks hosts of this site only');
  }
  if (options.plan === true) {
    return planMove(context, { version: 1, vm, target, request, policy });
  }
  const workflows = await backend.workflows();
  const started = await workflows.startMigration({
    version: 1, vm, target, request, policy, ...(far === undefined ? {} : { far }) });
  const { migration, runId } = started;
  // A chosen request id may already stand for a move to another host: that is not the same request.
  if (started.target !== null && started.target !== target) {
    throw new CodedError('migration/open',
      `${migration} is the request to move ${vm} to ${started.target}, not to ${target}`);
  }
  const workflowUrl = workflows.workflowUrl({ workflowId: migration, runId });
  if (options.watch !== true) {
    return {
      exitCode: exitCodes.ok,
      fields: { outcome: 'running', workflowId: migration, runId, workflowUrl, vm, target },
      lines: [
        `${vm} is being moved to ${target}: ${migration}`,
        ...(workflowUrl === null ? [] : [`  ${workflowUrl}`]),
        `  watch it with: novacron migration watch ${migration}`,
      ],
    };
  }
  world.stderr.write(`${migration}${workflowUrl === null ? '' : `  ${workflowUrl}`}\n`);
  return watchToEnd({ context, migration, runId });
}

/** Options of a move, beside its bandwidth. */
export const withPolicyOptions = (command: Command): Command => command
  .option('--downtime-budget <time>', 'longest blackout to aim at, e.g. 100ms')
  .addOption(new Option('--post-copy <consent>',
    'may memory be fetched after the switchover, at the risk of a cold boot if a host dies')
    .choices(['never', 'when-needed']))
  .option('--throttle <percent>',
    'most of its CPU time that a guest may lose if it writes faster than the link')
  .addOption(new Option('--share <percent>',
    'most of what the path carries that a move may take; the rest is left to other traffic')
    .conflicts('rdma'))
  .option('--deadline <time>', 'give up (the source goes on) when not in the blackout by then')
  .option('--lanes <count>', `parallel lanes, 1 to ${limits.laneCountMax}`)
  .addOption(new Option('--engine <name>',
    'who reads memory: the runner (direct) or QEMU (stream); without it, direct where it can')
    .choices([...engines]))
  .addOption(new Option('--exactness <when>',
    'when both images are compared with what was sent: in the blackout, beside the running VM')
    .choices([...verificationModes]))
  .addOption(new Option('--transport <name>',
    'use this one; without it TCP, or QUIC where TCP is blocked or measured to be slower')
    .choices([...transports]))
  .addOption(new Option('--mode <kind>',
    'take the path between the hosts for one of this kind, whatever is measured')
    .choices([...pathModes]))
  .option('--rdma', 'write memory past the lanes, NOT encrypted, where both hosts allow it');

export function addMigrateCommand(program: Command, context: Context): void {
  context.act(
    withPolicyOptions(program.command('migrate <vm>')
      .description('move a running VM to another host; the same --request joins a running move')
      .requiredOption('--to <host>', 'host that the VM moves to; SITE/HOST at another site')
      .option('--at <address>', 'ADDRESS:PORT where the runner of a host at another site listens')
      .option('--watch', 'follow it to its end and print the summary')
      .option('--plan', 'measure and say what it would be like; move nothing')
      .option('--request <id>', 'id of this request; the same id is the same request')
      .option('--bandwidth <rate>', 'cap for memory and disks together, e.g. 100MB, or none')),
    (vm: string, options: MigrateOptions) => migrate(context, vm, options),
  );
}
