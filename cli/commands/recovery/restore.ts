/** `novacron restore` and `novacron vm connect`. */
import type { InputOf, ResultOf } from '../../../client/definition.ts';
import { completedRestore } from '../../../client/lifecycle.ts';
import { connectVm, restoreVm, type RestoreProgress } from '../../../client/operations/restores.ts';
import { readRepositories } from '../../../client/recovery/repositories.ts';
import { CodedError, failureReport } from '../../../contracts/failures.ts';
import { pointText, type RestoreOutcome } from '../../../contracts/recovery/restore.ts';
import { readVmName, type Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { withField } from '../../offer.ts';
import { done, failureLines, warningLines, withNotices, type CommandResult } from '../../output.ts';
import { scheduleNotices } from '../guest/name-notices.ts';

type Input = InputOf<typeof restoreVm>;

/** For a copy under the VM's own name. A view of the past takes no seal, and so no recovery. */
async function addressLine(context: Context, { from }: Input): Promise<string> {
  // The restore has succeeded, so a failure here only costs the advice.
  const all = await readRepositories(context).catch(() => []);
  const canRecover = all.some(({ name, asOfMs }) => name === from && asOfMs === undefined);
  return `  it has new MAC addresses; ${canRecover
    ? 'to get the old ones, delete it and run `novacron recover VM`'
    : 'nothing has fenced the original, so make sure that it is off'}`;
}

function resultOf(outcome: RestoreOutcome, { as, wait }: Input): CommandResult {
  const { vm, host, point, undoPoint } = outcome;
  const undo = undoPoint === null ? [] : ['  its previous disks are kept for 7 days; to go back, '
    + `stop it and run: novacron restore ${vm} --point ${pointText(undoPoint)} --yes`];
  if (outcome.kind !== 'completed') {
    const failure = outcome.kind === 'failed' ? outcome.failure
      : failureReport('restore/cancelled', vm);
    return { exitCode: exitCodeOfFailure(failure.code), fields: { ...outcome }, lines: [
      ...failureLines(failure), ...undo,
      ...outcome.compensationFailures.map(({ detail }) => `  left behind: ${detail}`)] };
  }
  return { exitCode: exitCodes.ok, fields: { ...outcome }, lines: [
    `${vm} runs on ${host} from the point of ${new Date(point?.takenAtMs ?? 0).toISOString()}`,
    wait === true ? '  its disks are filled' : '  its disks fill from the repository while it runs',
    ...warningLines(outcome.warnings), ...undo,
    ...(as === undefined ? [] : [`  it is disconnected; to connect it: novacron vm connect ${vm}`]),
  ] };
}

async function restore(context: Context, input: Input, yes?: boolean): Promise<CommandResult> {
  const { vm, as, host } = input;
  if (as === undefined && yes !== true) {
    throw new CodedError('input/invalid', `this replaces the disks of ${readVmName(vm)}; confirm `
      + 'with --yes, or restore a copy with --as NAME');
  }
  if (as === undefined && host !== undefined) {
    throw new CodedError('input/invalid', '--host is for a copy; add --as NAME');
  }
  const run = await restoreVm.run(context, { ...input, replace: as === undefined });
  return followRestore(context, run, input);
}

/** Prints the progress and the outcome of a request that boots a VM from a point. */
export async function followRestore(
  context: Context, run: ResultOf<typeof restoreVm>, input: Input,
): Promise<CommandResult> {
  let shown: number | null = null;
  const onProgress = ({ filledPercent }: RestoreProgress): void => {
    if (filledPercent === null || filledPercent === shown) return;
    context.world.stderr.write(`  running; disks ${filledPercent} % filled\n`);
    shown = filledPercent;
  };
  context.world.stderr.write('restore: waiting for the workers; Ctrl-C leaves it running\n');
  const outcome = await context.untilInterrupted((signal) => run.wait({ onProgress, signal }));
  if (outcome === null) return { exitCode: exitCodes.interrupted, fields: {}, lines: [] };
  const result = resultOf(outcome, input);
  const isNamesake = outcome.kind === 'completed' && input.as === input.vm;
  const lines = [...result.lines, ...isNamesake ? [await addressLine(context, input)] : []];
  return withNotices({ ...result, lines, fields: { ...result.fields, workflowId: run.id } },
    outcome.kind === 'completed' && input.as ? await scheduleNotices(context, input.as) : []);
}

export function addRestoreCommand(context: Context): void {
  context.offerWith(withField(restoreVm, 'point', { presence: 'required', fallback: undefined }),
    (input, { yes }: { yes?: boolean }) => restore(context, input, yes))
    .option('--yes', 'confirm that the disks of the stopped VM are replaced');
}

export function addConnectCommand({ offer }: Context): void {
  offer(connectVm, async (run, { vm }) => done(await completedRestore(run), `${vm} is connected`));
}
