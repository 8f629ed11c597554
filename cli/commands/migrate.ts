/** `novacron migrate`: starts a live migration and, with --watch, follows it to its end. */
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
import { migrationResult } from '../summary.ts';
import { watchMigration } from '../watch.ts';
import { planMove } from './plan.ts';

/** Migration options as typed; absent ones take their defaults. */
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

/** More than a minute of downtime is not a live migration. */
const downtimeBudgetMsMax = 60_000;

/** Parses a downtime budget. */
export function readDowntimeBudgetMs(text: string): number {
  const value = readDurationMs({ text, option: '--downtime-budget', bareUnit: 'ms' });
  if (value >= 1 && value <= downtimeBudgetMsMax) return value;
  throw new CodedError('input/invalid', `--downtime-budget ${text}: write 1ms to 60s`);
}

/** Parses the options into a migration policy. */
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

/** Follows a migration and returns its summary. Ctrl-C stops watching and leaves it running. */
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
  if (outcome !== null) return migrationResult(outcome, links);
  return {
    exitCode: exitCodes.interrupted,
    fields: { outcome: 'running', ...links },
    lines: ['', `the migration continues; watch it with: novacron migration watch ${migration}`],
  };
}

/** Parses HOST, or SITE/HOST with the peer address of that host's runner. */
function readTarget(
  { to, at }: Pick<MigrateOptions, 'to' | 'at'>,
): { readonly target: HostName; readonly far?: RemoteTarget } {
  const [site = '', host] = to.split('/');
  if (host === undefined && at === undefined) return { target: readHostName(to) };
  const [, address = '', port = ''] = /^(.+):(\d{1,5})$/.exec(at ?? '') ?? [];
  if (host === undefined || address === '') {
    throw new CodedError('input/invalid', 'a host of another site is --to SITE/HOST '
      + '--at ADDRESS:PORT: the `peer` address in its configuration');
  }
  const far = { site: readSiteName(site), address, port: Number(port) };
  return { target: readHostName(host), far };
}

/**
 * Starts the migration, or joins the one with the same request id. `watch` follows it to its end;
 * `plan` only estimates it.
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
    throw new CodedError('input/invalid', '--plan works only for hosts of this site');
  }
  if (options.plan === true) {
    return planMove(context, { version: 1, vm, target, request, policy });
  }
  const workflows = await backend.workflows();
  const started = await workflows.startMigration({
    version: 1, vm, target, request, policy, ...(far === undefined ? {} : { far }) });
  const { migration, runId } = started;
  // An explicit request id may already belong to a migration to another host.
  if (started.target !== null && started.target !== target) {
    throw new CodedError('migration/open',
      `${migration} is the request to migrate ${vm} to ${started.target}, not to ${target}`);
  }
  const workflowUrl = workflows.workflowUrl({ workflowId: migration, runId });
  if (options.watch !== true) {
    return {
      exitCode: exitCodes.ok,
      fields: { outcome: 'running', workflowId: migration, runId, workflowUrl, vm, target },
      lines: [
        `${vm} is migrating to ${target}: ${migration}`,
        ...(workflowUrl === null ? [] : [`  ${workflowUrl}`]),
        `  watch it with: novacron migration watch ${migration}`,
      ],
    };
  }
  world.stderr.write(`${migration}${workflowUrl === null ? '' : `  ${workflowUrl}`}\n`);
  return watchToEnd({ context, migration, runId });
}

/** Adds the migration policy options, except bandwidth. */
export const withPolicyOptions = (command: Command): Command => command
  .option('--downtime-budget <time>', 'longest downtime to aim for, e.g. 100ms')
  .addOption(new Option('--post-copy <consent>',
    'allow fetching memory after the switchover; a host failure then costs a cold boot')
    .choices(['never', 'when-needed']))
  .option('--throttle <percent>',
    'most CPU time to take from a guest that writes memory faster than the link carries it')
  .addOption(new Option('--share <percent>',
    'largest share of the path\'s capacity to use; the rest is left to other traffic')
    .conflicts('rdma'))
  .option('--deadline <time>', 'abort unless the switchover has begun by then')
  .option('--lanes <count>', `parallel data connections, 1 to ${limits.laneCountMax}`)
  .addOption(new Option('--engine <name>',
    'memory is read by the runner (direct) or by QEMU (stream); default: direct if possible')
    .choices([...engines]))
  .addOption(new Option('--exactness <when>',
    'when to verify the copied memory: during the downtime or while the VM runs')
    .choices([...verificationModes]))
  .addOption(new Option('--transport <name>',
    'force a transport; default: TCP, or QUIC where TCP is blocked or measured to be slower')
    .choices([...transports]))
  .addOption(new Option('--mode <kind>',
    'tune for this kind of network path instead of the measured one')
    .choices([...pathModes]))
  .option('--rdma', 'send memory by RDMA, NOT encrypted, where both hosts allow it');

export function addMigrateCommand(program: Command, context: Context): void {
  context.act(
    withPolicyOptions(program.command('migrate <vm>')
      .description('live-migrate a VM to another host')
      .requiredOption('--to <host>', 'target host; SITE/HOST for a host at another site')
      .option('--at <address>', 'ADDRESS:PORT where the runner of a host at another site listens')
      .option('--watch', 'follow it to its end and print the summary')
      .option('--plan', 'dry run: estimate duration and downtime without migrating')
      .option('--request <id>', 'request id; repeating it joins that migration and starts nothing')
      .option('--bandwidth <rate>', 'limit for memory and disks together, e.g. 100MB, or none')),
    (vm: string, options: MigrateOptions) => migrate(context, vm, options),
  );
}
