/** `novacron group …`: who keeps the ledger together, and how that is changed. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerGroupView, LedgerMemberView } from '../../contracts/ledger-group.ts';
import { formatBytes, formatMillis } from '../../contracts/units.ts';
import { assertEmptyFolder, writeBackup } from '../../client/ledger-backup.ts';
import { readCount } from '../context.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { codedOf, ofNewerLedger } from '../../client/failure-of-error.ts';
import { table } from '../output.ts';
import type { CommandResult } from '../output.ts';

const pollEveryMs = 500;
/** A member is heard ten times a second; one that is not for so long is worth a word. */
const silentMsMax = 2_000;
const memberNumberMax = 1_000_000;

const stateOf = ({ role, decides, behind, silentForMs }: LedgerMemberView): string => [
  decides ? 'decides' : role,
  ...(silentForMs > silentMsMax ? [`silent for ${formatMillis(silentForMs)}`] : []),
  ...(behind > 0 ? [`${behind} entries behind`] : []),
].join(', ');

const answer = (group: LedgerGroupView): CommandResult => ({
  exitCode: exitCodes.ok,
  fields: { alone: false, ...group },
  lines: table(['MEMBER', 'NAME', 'ADDRESS', 'STATE'], group.members.map((member) =>
    [`${member.id}`, member.name, member.address, stateOf(member)])),
});

async function status(context: Context): Promise<CommandResult> {
  const group = await (await context.backend.keeping()).readGroup();
  return group === null ? {
    exitCode: exitCodes.ok, fields: { alone: true, members: [], wanted: null },
    lines: ['the ledger is alone; see docs/operations/ledger.md for one on three machines'],
  } : answer(group);
}

const votersOf = ({ members }: LedgerGroupView): readonly number[] =>
  members.flatMap(({ id, role }) => (role === 'voter' ? [id] : []));

interface Wish {
  readonly timeout: string;
  readonly ask: () => Promise<LedgerGroupView>;
  /** What is still missing; null when the wish is fulfilled. */
  readonly missing: (group: LedgerGroupView) => string | null;
  /** What a person can do when that takes too long. */
  readonly remedy: string;
}

/** Asks again and again: whoever decides next knows nothing of the wish. */
async function fulfil({ world, json }: Context, wish: Wish): Promise<CommandResult> {
  const seconds = readCount({ text: wish.timeout, option: '--timeout', min: 1, max: 3_600 });
  const endsAtMs = world.now() + seconds * 1_000;
  for (let told: string | null = null; ; await world.sleep(pollEveryMs)) {
    const group = await wish.ask().catch((error: unknown) => {
      // Between two that decide nobody answers.
      if (told === null || codedOf(error).code !== 'ownership/unreachable') throw error;
      return null;
    });
    const line = group === null ? 'nobody decides at the moment' : wish.missing(group);
    if (group !== null && line === null) return answer(group);
    if (line !== told && !json()) world.stderr.write(`${line}\n`);
    told = line;
    if (world.now() < endsAtMs) continue;
    throw new CodedError('ownership/unreachable',
      `not changed after ${seconds} s: ${line}. Nothing is lost: ${wish.remedy}`);
  }
}

async function members(
  context: Context, text: string, { timeout }: { readonly timeout: string },
): Promise<CommandResult> {
  const number = (word: string): number =>
    readCount({ text: word, option: 'members', min: 1, max: memberNumberMax });
  const wanted = text.split(',').map(number);
  const ledger = await context.backend.keeping();
  return fulfil(context, {
    timeout, ask: () => ledger.changeMembers(wanted),
    missing: (group) => {
      if (group.wanted === null) return null;
      const waitsFor = group.members.filter(({ id }) => wanted.includes(id))
        .filter(({ role }) => role !== 'voter').map((one) => `${one.name} (${stateOf(one)})`);
      return `voters ${votersOf(group).join()}; waits for ${waitsFor.join(' and ') || 'a leader'}`;
    },
    remedy: 'start those members and write the command again, or name the present voters to take '
      + 'it back',
  });
}

/** By name or number; else who lags least and was heard last. */
function heirOf(group: LedgerGroupView, text: string | undefined): LedgerMemberView {
  const voters = group.members.filter(({ role }) => role === 'voter');
  const heir = text === undefined
    ? voters.filter(({ decides }) => !decides)
      .toSorted((a, b) => a.behind - b.behind || a.silentForMs - b.silentForMs)[0]
    : voters.find(({ id, name }) => name === text || `${id}` === text);
  if (heir !== undefined) return heir;
  throw new CodedError('input/invalid', text === undefined ? 'no other member has a vote'
    : `${JSON.stringify(text.slice(0, 80))} is no member that votes: `
      + voters.map(({ id, name }) => `${name} (${id})`).join(', '));
}

async function transfer(
  context: Context, { to, timeout }: { readonly to?: string; readonly timeout: string },
): Promise<CommandResult> {
  const ledger = await context.backend.keeping();
  const group = await ledger.readGroup();
  if (group === null) throw new CodedError('input/invalid', 'the ledger is alone');
  const heir = heirOf(group, to);
  let isFirst = true;
  return fulfil(context, {
    timeout,
    ask: () => {
      const asked = ledger.transferLead(heir.id);
      if (!isFirst) return asked;
      isFirst = false;
      return ofNewerLedger(asked);
    },
    missing: ({ members: all }) => {
      const now = all.find(({ id }) => id === heir.id) ?? heir;
      return now.decides ? null : `waits for ${now.name} (${stateOf(now)})`;
    },
    remedy: 'somebody else goes on deciding; start that member, or name another',
  });
}

async function backup(
  { world, backend }: Context, { to }: { readonly to: string },
): Promise<CommandResult> {
  const dir = resolve(world.workingDirectory, to);
  await assertEmptyFolder(dir);
  const ledger = await backend.ledger();
  // A question that every ledger knows: one that hangs up at the next is an older one.
  await ledger.listHosts();
  const taken = await ofNewerLedger(ledger.takeBackup());
  await writeBackup(dir, taken);
  const { manifest, bytes } = taken;
  return {
    exitCode: exitCodes.ok, fields: { dir, ...manifest },
    lines: [`the ledger up to line ${manifest.index} is in ${dir}, ${formatBytes(bytes.length)}`,
      '  `novacron group restore`, where a ledger is to run, makes one of it'],
  };
}

interface RestoreOptions {
  readonly from: string;
  readonly ledger: string;
  readonly complete?: true;
  readonly rolledBack?: true;
}

/** The ledger's own program does it, for it is the one that knows what is safe. */
async function restore(
  { world }: Context, { from, ledger, complete, rolledBack }: RestoreOptions,
): Promise<CommandResult> {
  if (complete === rolledBack) {
    throw new CodedError('input/invalid', 'write --complete if the ledger decided nothing after '
      + 'this backup, else --rolled-back');
  }
  const placeOf = (path: string): string => resolve(world.workingDirectory, path);
  const kind = complete === true ? 'complete' : 'rolled-back';
  const code = await world.runProgram({ script: 'runners/ledger/main.ts', argv: [
    'restore', '--config', placeOf(ledger), '--from', placeOf(from), `--${kind}`] });
  if (code !== 0) {
    return { exitCode: exitCodes.refused, fields: { restored: false },
      lines: ['nothing was restored; the ledger has said why'] };
  }
  return { exitCode: exitCodes.ok, fields: { restored: true, kind, from: placeOf(from) }, lines: [
    `restored from ${placeOf(from)}; now start the ledger`,
    ...(kind === 'complete' ? [] : ['  every VM is to be stopped: look at each host, end what runs '
      + 'there, then start each VM where its disk is newest (docs/operations/ledger.md)']),
  ] };
}

export function addGroupCommands(program: Command, context: Context): void {
  const group = program.command('group').description('the members that keep the ledger together');
  context.act(group.command('status').description('who belongs to it, who decides, who lags'),
    () => status(context));
  context.act(group.command('members <numbers>')
    .description('make these the members that vote, for example 1,2,4')
    .option('--timeout <seconds>', 'how long to wait until they do', '60'),
  (numbers: string, options: { timeout: string }) => members(context, numbers, options));
  context.act(group.command('transfer')
    .description('let another member decide, for example before its machine is switched off')
    .option('--to <member>', 'its name or number; else the one that lags least')
    .option('--timeout <seconds>', 'how long to wait until it does', '60'),
  (options: { to?: string; timeout: string }) => transfer(context, options));
  context.act(group.command('backup')
    .description('copy all that the ledger has decided into a folder of this machine')
    .requiredOption('--to <folder>', 'a new or empty one'),
  (options: { to: string }) => backup(context, options));
  context.act(group.command('restore')
    .description('make a ledger, on the machine where it will run, from a backup')
    .requiredOption('--from <folder>', 'the backup')
    .requiredOption('--ledger <file>', 'its configuration, whose stateDir is new or empty')
    .option('--complete', 'the ledger decided nothing after this backup')
    .option('--rolled-back', 'it may have: raise epochs, stop every VM until someone has looked'),
  (options: RestoreOptions) => restore(context, options));
}
