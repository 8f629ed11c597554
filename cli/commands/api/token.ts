/** `novacron token …`: API tokens. */
import type { Command } from 'commander';
import { createToken, listTokens, revokeToken } from '../../../client/operations/access.ts';
import type { Context } from '../../context.ts';
import { withField } from '../../offer.ts';
import { done, table } from '../../output.ts';
import { timeText } from './time-text.ts';

export function addTokenCommands(program: Command, { offer, world }: Context): void {
  program.command('token').description('manage tokens for the API and the web page');
  offer(withField(createToken, 'role', { presence: 'default', fallback: 'viewer' }), (made) => {
    const { name, role, expiresAtMs, secret } = made;
    world.stderr.write(`${name} has the role ${role} until ${timeText(expiresAtMs)}\n`);
    return done(made, secret);
  });
  offer(listTokens, (tokens) => done({ tokens }, ...table(
    ['TOKEN', 'ROLE', 'PROJECT', 'EXPIRES', 'CREATED BY'], tokens.map((one) =>
      [one.name, one.role, one.project ?? '-', timeText(one.expiresAtMs), one.createdBy]))));
  offer(revokeToken, (token) => done(token, `revoked ${token.name}`));
}
