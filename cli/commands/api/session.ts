/** `novacron session …`: the sessions of browsers and the logins of the CLI. */
import type { Command } from 'commander';
import { endSessions, listSessions } from '../../../client/operations/access.ts';
import type { EndedSessions, SessionView } from '../../../contracts/api/sessions.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { table, type CommandResult } from '../../output.ts';
import { timeText } from './time-text.ts';

const sessionTable = (sessions: readonly SessionView[]): string[] => table(
  ['SESSION', 'USER', 'FROM', 'STARTED', 'EXPIRES'], sessions.map((one) => [
    one.id, one.user, one.address ?? '-', timeText(one.startedAtMs), timeText(one.expiresAtMs)]));

function ended(result: EndedSessions): CommandResult {
  const { user, sessions, tokens, problem } = result;
  return {
    exitCode: problem === null ? exitCodes.ok : exitCodes.unreachable, fields: result,
    lines: [
      ...(sessions.length === 0 ? [`${user} has no session`] : []),
      ...sessions.map(({ id }) => `ended ${id} of ${user}`),
      ...(problem === null ? []
        : [`access is not revoked yet everywhere, and the server keeps trying: ${problem}`]),
      ...(tokens.length === 0 ? [] : [
        `these tokens of ${user} still work; end each with \`novacron token revoke NAME\`:`,
        ...table(['TOKEN', 'ROLE', 'EXPIRES'],
          tokens.map(({ name, role, expiresAtMs }) => [name, role, timeText(expiresAtMs)]))]),
    ],
  };
}

export function addSessionCommands(program: Command, { offer }: Context): void {
  program.command('session').description('list and end the sessions of browsers and of the CLI');
  offer(listSessions, (sessions) => ({
    exitCode: exitCodes.ok, fields: { sessions },
    lines: sessions.length === 0 ? ['no sessions'] : sessionTable(sessions),
  }));
  offer(endSessions, ended);
}
