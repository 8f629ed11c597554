/** `novacron token …`: API tokens. */
import { Option } from 'commander';
import type { Command } from 'commander';
import { roles } from '../../../contracts/api/access.ts';
import type { ApiToken } from '../../../contracts/api/access.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { table } from '../../output.ts';
import { apiOf, timeText } from './caller.ts';

export function addTokenCommands(program: Command, context: Context): void {
  const { act, world } = context;
  const token = program.command('token').description('manage tokens for the API and the web page');
  act(token.command('create <name>').description('create a token and print its secret, once')
    .addOption(new Option('--role <role>', 'what it may do').choices(roles).default('viewer'))
    .option('--project <name>', 'limit the role to this project')
    .option('--valid <time>', 'time until it expires', '90d'),
  async (name: string, options: object) => {
    const made = await (await apiOf(context))
      .call<ApiToken & { secret: string }>('POST /v1/tokens', { name, ...options });
    world.stderr.write(`${name} has the role ${made.role} until ${timeText(made.expiresAtMs)}\n`);
    return { exitCode: exitCodes.ok, fields: made, lines: [made.secret] };
  });
  act(token.command('list').description('list tokens, without their secrets'), async () => {
    const tokens = await (await apiOf(context)).list<ApiToken>('/v1/tokens');
    return { exitCode: exitCodes.ok, fields: { tokens }, lines: table(
      ['TOKEN', 'ROLE', 'PROJECT', 'EXPIRES', 'CREATED BY'], tokens.map((one) =>
        [one.name, one.role, one.project ?? '-', timeText(one.expiresAtMs), one.createdBy])) };
  });
  act(token.command('revoke <name>').description('revoke a token and end its sessions'),
    async (name: string) => ({
      exitCode: exitCodes.ok, lines: [`revoked ${name}`],
      fields: await (await apiOf(context))
        .call<ApiToken>(`DELETE /v1/tokens/${encodeURIComponent(name)}`),
    }));
}
