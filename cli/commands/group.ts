/** `novacron group …`: membership, leadership and backups of the replicated ledger. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { codedOf, ofNewerLedger } from '../../client/failure-of-error.ts';
import { assertEmptyFolder, writeBackup } from '../../client/ledger/backup.ts';
import {
  getGroup, reconcileLedger, setGroupMembers, transferGroupLead,
} from '../../client/operations/cluster.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerGroupView, LedgerMemberView } from '../../contracts/ledger-group.ts';
import { formatBytes, formatMillis } from '../../contracts/units.ts';
import { readCount, type Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { table, type CommandResult } from '../output.ts';
import { reconcileResult } from './held-vms.ts';

const pollEveryMs = 500;
/** Members send ten heartbeats a second; a longer silence than this is shown. */
const silentMsMax = 2_000;
const memberNumberMax = 1_000_000;

const stateOf = ({ role, decides, behind, silentForMs }: LedgerMemberView): string => [
  decides ? 'leader' : role,
  ...(silentForMs > silentMsMax ? [`silent for ${formatMillis(silentForMs)}`] : []),
  ...(behind > 0 ? [`${behind} entries behind`] : []),
].join(', ');

const groupResult = (group: LedgerGroupView): CommandResult => ({
  exitCode: exitCodes.ok,
  fields: { alone: false, ...group },
  lines: table(['MEMBER', 'NAME', 'ADDRESS', 'STATE'], group.members.map((member) =>
    [`${member.id}`, member.name, member.address, stateOf(member)])),
});

function status(group: LedgerGroupView | null): CommandResult {
  return group === null ? {
    exitCode: exitCodes.ok, fields: { alone: true, members: [], wanted: null },
    lines: ['the ledger has a single member; to replicate it see docs/operations/ledger.md'],
  } : groupResult(group);
}

const votersOf = ({ members }: LedgerGroupView): readonly number[] =>
  members.flatMap(({ id, role }) => (role === 'voter' ? [id] : []));

interface GroupChange {
  readonly timeout: string;
  readonly ask: () => Promise<LedgerGroupView>;
  /** The condition still awaited; null when the change is complete. */
  readonly missing: (group: LedgerGroupView) => string | null;
  /** Advice for when the change times out. */
  readonly remedy: string;
}

/** Repeats the request until it is applied, because a new leader does not know of it. */
async function applyChange({ world, json }: Context, change: GroupChange): Promise<CommandResult> {
  const seconds = readCount({ text: change.timeout, option: '--timeout', min: 1, max: 3_600 });
  const endsAtMs = world.now() + seconds * 1_000;
  for (let shown: string | null = null; ; await world.sleep(pollEveryMs)) {
    const group = await change.ask().catch((error: unknown) => {
      // No member responds during an election.
      if (shown === null || codedOf(error).code !== 'ownership/unreachable') throw error;
      return null;
    });
    const line = group === null ? 'no leader at the moment' : change.missing(group);
    if (group !== null && line === null) return groupResult(group);
    if (line !== shown && !json()) world.stderr.write(`${line}\n`);
    shown = line;
    if (world.now() < endsAtMs) continue;
    throw new CodedError('ownership/unreachable',
      `not changed after ${seconds} s: ${line}. Nothing is lost: ${change.remedy}`);
  }
}

async function members(
  context: Context, text: string, { timeout }: { readonly timeout: string },
): Promise<CommandResult> {
  const number = (word: string): number =>
    readCount({ text: word, option: 'members', min: 1, max: memberNumberMax });
  const wanted = text.split(',').map(number);
  return applyChange(context, {
    timeout, ask: () => setGroupMembers.run(context, { members: wanted }),
    missing: (group) => {
      if (group.wanted === null) return null;
      const waitsFor = group.members.filter(({ id }) => wanted.includes(id))
        .filter(({ role }) => role !== 'voter').map((one) => `${one.name} (${stateOf(one)})`);
      return `voters ${votersOf(group).join()}; waits for ${waitsFor.join(' and ') || 'a leader'}`;
    },
    remedy: 'start those members and repeat the command, or list the current voters to undo it',
  });
}

/** The next leader: by name or number, else the voter that lags least. */
function successorOf(group: LedgerGroupView, text: string | undefined): LedgerMemberView {
  const voters = group.members.filter(({ role }) => role === 'voter');
  const successor = text === undefined
    ? voters.filter(({ decides }) => !decides)
      .toSorted((a, b) => a.behind - b.behind || a.silentForMs - b.silentForMs)[0]
    : voters.find(({ id, name }) => name === text || `${id}` === text);
  if (successor !== undefined) return successor;
  throw new CodedError('input/invalid', text === undefined ? 'no other member has a vote'
    : `${JSON.stringify(text.slice(0, 80))} is not a voting member: `
      + voters.map(({ id, name }) => `${name} (${id})`).join(', '));
}

async function transfer(
  context: Context, { to, timeout }: { readonly to?: string; readonly timeout: string },
): Promise<CommandResult> {
  const group = await getGroup.run(context, {});
  if (group === null) throw new CodedError('input/invalid', 'the ledger has a single member');
  const successor = successorOf(group, to);
  let isFirst = true;
  return applyChange(context, {
    timeout,
    ask: () => {
      const asked = transferGroupLead.run(context, { to: successor.id });
      if (!isFirst) return asked;
      isFirst = false;
      return ofNewerLedger(asked);
    },
    missing: ({ members: all }) => {
      const now = all.find(({ id }) => id === successor.id) ?? successor;
      return now.decides ? null : `waits for ${now.name} (${stateOf(now)})`;
    },
    remedy: 'the current leader stays; start that member, or name another',
  });
}

async function backup(
  { world, backend }: Context, { to }: { readonly to: string },
): Promise<CommandResult> {
  const dir = resolve(world.workingDirectory, to);
  await assertEmptyFolder(dir);
  const ledger = await backend.ledger();
  // Every ledger version supports this request, so a disconnect on the next means an old one.
  await ledger.listHosts();
  const taken = await ofNewerLedger(ledger.takeBackup());
  await writeBackup(dir, taken);
  const { manifest, bytes } = taken;
  return {
    exitCode: exitCodes.ok, fields: { dir, ...manifest },
    lines: [`the ledger up to line ${manifest.index} is in ${dir}, ${formatBytes(bytes.length)}`,
      '  to restore it, run `novacron group restore` on the new ledger\'s machine'],
  };
}

interface RestoreOptions {
  readonly from?: string;
  readonly ledger: string;
  readonly complete?: true;
  readonly rolledBack?: true;
  readonly empty?: true;
}

/** Delegates to the ledger program, which has the safety checks. */
async function restore(
  { world }: Context, { from, ledger, complete, rolledBack, empty }: RestoreOptions,
): Promise<CommandResult> {
  if ((from === undefined) !== (empty === true)) {
    throw new CodedError('input/invalid', 'write --from with a backup, or --empty without one');
  }
  if ([complete, rolledBack, empty].filter(Boolean).length !== 1) {
    throw new CodedError('input/invalid', empty ? '--empty stands alone'
      : 'write --complete if the ledger recorded nothing after this backup, else --rolled-back');
  }
  const placeOf = (path: string): string => resolve(world.workingDirectory, path);
  const kind = complete ? 'complete' : rolledBack ? 'rolled-back' : 'empty';
  const source = from === undefined ? null : placeOf(from);
  const code = await world.runProgram({ script: 'runners/ledger/main.ts', argv: [
    'restore', '--config', placeOf(ledger), ...source === null ? [] : ['--from', source],
    `--${kind}`] });
  if (code !== 0) {
    return { exitCode: exitCodes.refused, fields: { restored: false },
      lines: ['nothing was restored; see the ledger\'s message above'] };
  }
  return { exitCode: exitCodes.ok, fields: { restored: true, kind, from: source }, lines: [
    `${source === null ? 'made an empty ledger' : `restored from ${source}`}; now start the ledger`,
    ...(kind === 'complete' ? [] : ['  the hosts then report their VMs, and running VMs keep '
      + 'running; `novacron group reconcile` shows what still waits']),
  ] };
}

export function addGroupCommands(program: Command, context: Context): void {
  const group = program.command('group').description('manage the replicated ledger');
  context.offer(getGroup, status);
  context.offerWith(setGroupMembers,
    (_, own: { numbers: string; timeout: string }) => members(context, own.numbers, own))
    .description('set the voting members, e.g. 1,2,4')
    .option('--timeout <seconds>', 'how long to wait for the change', '60');
  context.offerWith(transferGroupLead,
    (_, own: { to?: string; timeout: string }) => transfer(context, own))
    .description('transfer leadership, e.g. before shutting down the leader\'s machine')
    .option('--to <member>', 'name or number of the new leader; default: the one that lags least')
    .option('--timeout <seconds>', 'how long to wait for the transfer', '60');
  context.act(group.command('backup')
    .description('back up the ledger to a local folder')
    .requiredOption('--to <folder>', 'a new or empty folder'),
  (options: { to: string }) => backup(context, options));
  context.act(group.command('restore')
    .description('restore a ledger from a backup, on the machine where it will run')
    .option('--from <folder>', 'the backup')
    .requiredOption('--ledger <file>', 'ledger configuration; its stateDir must be new or empty')
    .option('--complete', 'the ledger recorded nothing after this backup')
    .option('--rolled-back', 'later entries may be lost: hold each VM until its hosts report')
    .option('--empty', 'there is no backup: take the VMs from the hosts'),
  (options: RestoreOptions) => restore(context, options));
  context.offer(reconcileLedger, (view) => reconcileResult(view, context.world.now()));
}
