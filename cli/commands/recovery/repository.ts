/** `novacron repository …` and `novacron points`. */
import type { Command } from 'commander';
import type { InputOf } from '../../../client/definition.ts';
import {
  checkRepository, deleteBranch, listPoints, listRepositories,
} from '../../../client/operations/protection.ts';
import { intervalText } from '../../../client/parse.ts';
import {
  addRepository, type AddRepositoryOptions, type CheckedVm, type ListedPoint, type RepositoryView,
} from '../../../client/recovery/repositories.ts';
import { checkRepositoryUsers } from '../../../client/recovery/repository-users.ts';
import { CodedError, failureReport, type FailureReport } from '../../../contracts/failures.ts';
import type { RetentionTier } from '../../../contracts/recovery/repository.ts';
import { pointText } from '../../../contracts/recovery/restore.ts';
import { bytes, formatBytes } from '../../../contracts/units.ts';
import { onMachine } from '../../../lib/repository/usability.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { done, failureLines, table, type CommandResult } from '../../output.ts';
import { usersReport } from './repository-users.ts';

const time = (ms: number): string => new Date(ms).toISOString();
const retentionText = (tiers: readonly RetentionTier[]): string => tiers.map((tier) =>
  `${tier.everyMs === 0 ? 'all' : intervalText(tier.everyMs)}:${intervalText(tier.keepMs)}`,
).join(',');

/** Null after Ctrl-C. */
async function tryEverywhere(context: Context, name: string, isUsableHere: boolean) {
  context.world.stderr.write(`trying ${name} on every host and on the control worker\n`);
  return context.untilInterrupted(() => checkRepositoryUsers(context, name, { isUsableHere }));
}

/** A directory that only some hosts have still protects their VMs, so this only warns. */
async function add(
  context: Context, name: string, location: string, options: AddRepositoryOptions,
): Promise<CommandResult> {
  const added = await addRepository(context, name, location, options);
  const { repository: { url, retention }, created, schedule, sharing } = added;
  const users = await tryEverywhere(context, name, true);
  const { failures: warnings = [], lines = [] } = users === null ? {} : usersReport(users);
  return { exitCode: exitCodes.ok, fields: { ...added, ...users, warnings }, lines: [
    `${name}: ${created ? 'created' : 'opened'} ${url}`,
    schedule === null ? '  its maintenance is unchanged; with --retention this cluster schedules it'
      : `  retention ${retentionText(retention)}, applied by the schedule ${schedule}`,
    ...(created ? [`  copy ${options.keyFile} off this site: nothing can be restored without it`]
      : []),
    ...sharing === null ? [] : [`  ${sharing}`],
    ...lines,
    ...warnings.length === 0 ? [] : [
      `warning: ${name} is added, but not every machine can use it`,
      ...[...new Set(warnings.map(({ remedy }) => remedy))].map((one) => `  what to do: ${one}`)],
  ] };
}

function list(repositories: readonly RepositoryView[]): CommandResult {
  return {
    exitCode: exitCodes.ok, fields: { repositories },
    lines: repositories.length === 0 ? ['no repositories; add one with `novacron repository add`']
      : table(['REPOSITORY', 'URL', 'ENDPOINT', 'RETENTION'], repositories.map((one) =>
        [one.name, one.url, one.endpoint ?? '-', retentionText(one.retention)])),
  };
}

type VmRow = Omit<CheckedVm, 'newest'> & { newest: string | null };

/** Adds each VM to `vms`. Returns the failure of the store itself, as seen from this machine. */
async function checkHere(
  context: Context, name: string, verify: boolean, vms: VmRow[],
): Promise<{ readonly failure: FailureReport | null }> {
  try {
    await checkRepository.run(context, { name, verify, onChecked: ({ newest, ...vm }) => {
      vms.push({ ...vm, newest: newest && pointText(newest) });
      const state = newest === null ? 'no point yet' : `point of ${time(newest.capturedAtMs)} ${
        verify ? `verified, ${formatBytes(bytes(vm.verifiedBytes))}` : 'opens'}`;
      context.world.stderr.write(`${vm.id}: ${vm.failure?.detail ?? state}\n`);
    } });
    return { failure: null };
  } catch (error) {
    const isOfStore = error instanceof CodedError
      && /^repository\/(unreachable|refused|key)$/.test(error.code);
    if (!isOfStore) throw error;
    return { failure: failureReport(error.code, onMachine('this machine', error).detail) };
  }
}

async function check(context: Context, name: string, verify: boolean): Promise<CommandResult> {
  const vms: VmRow[] = [];
  const here = await context.untilInterrupted(() => checkHere(context, name, verify, vms));
  const users = here && await tryEverywhere(context, name, here.failure === null);
  if (here === null || users === null) {
    return { exitCode: exitCodes.interrupted, fields: { vms }, lines: [] };
  }
  const { failures, lines } = usersReport(users, here.failure);
  const failure = vms.find((vm) => vm.failure !== null)?.failure ?? (failures[0] === undefined
    ? null : { ...failures[0], detail: failures.map(({ detail }) => detail).join('; ') });
  const fields = { vms, ...users };
  return failure === null
    ? { exitCode: exitCodes.ok, fields, lines: [`${name} is usable; VMs: ${vms.length}`, ...lines] }
    : { exitCode: exitCodeOfFailure(failure.code), fields: { ...fields, failure },
      lines: [...lines, ...failureLines(failure)] };
}

function points(
  found: readonly ListedPoint[], { vm, limit }: InputOf<typeof listPoints>,
): CommandResult {
  return {
    exitCode: exitCodes.ok,
    fields: { points: found.map((point) => ({ id: pointText(point), ...point })) },
    lines: found.length === 0 ? [`${vm} has no such points`] : [
      ...table(['CAPTURED', 'CONSISTENCY', 'CHANGED', 'REPOSITORY', 'POINT', ''], found.map(
        (one) => [time(one.capturedAtMs), one.consistency, formatBytes(bytes(one.changedBytes)),
          one.repository, pointText(one), one.salvage ? 'salvage' : one.group ? 'group' : ''])),
      ...(found.length === Number(limit) ? ['for older points use --limit or --until'] : []),
    ],
  };
}

export function addRepositoryCommands(program: Command, context: Context): void {
  const { act, offer, offerWith } = context;
  const group = program.command('repository').description('manage stores of recovery points');
  act(group.command('add <name> <location>')
    .description('add a directory, s3://BUCKET/PREFIX, az://… or gs://…, or change its settings')
    .requiredOption('--key-file <file>', 'the encryption key; created for a new repository')
    .option('--credentials-file <file>', 'YAML or JSON with the store\'s credentials')
    .option('--ambient-credentials', 'use each machine\'s environment or instance role instead')
    .option('--endpoint <url>', 'address of a compatible server')
    .option('--region <region>', 'region of an S3 bucket')
    .option('--retention <tiers>', 'INTERVAL:AGE tiers; default: all:1h,1min:1d,1h:7d,1d:30d'),
  (name: string, location: string, options: AddRepositoryOptions) =>
    add(context, name, location, options));
  offer(listRepositories, list);
  offerWith(checkRepository, ({ name, verify = false }) => check(context, name, verify))
    .description('check that every host can use it, and that each VM\'s newest point opens');
  offerWith(deleteBranch, async (input, { yes }: { yes?: boolean }) => {
    if (!yes) throw new CodedError('input/invalid', 'this cannot be undone: add --yes');
    return done({ deleted: await deleteBranch.run(context, input) }, `${input.branch} is deleted`);
  }).option('--yes', 'confirm that these points are lost');
  offer(listPoints, points);
}
