/** `novacron email …`. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import {
  getEmail, removeEmail, setEmail, testEmail,
} from '../../../client/operations/monitoring.ts';
import type { EmailState } from '../../../contracts/monitoring/email.ts';
import { readInputText } from '../../../lib/input-file.ts';
import type { Context } from '../../context.ts';
import { done, table } from '../../output.ts';
import { timeText } from '../api/time-text.ts';

function stateLines({ settings, deliveries }: EmailState): string[] {
  if (settings === undefined) return ['e-mail is off; turn it on with `novacron email set`'];
  const { from, server, tls, user } = settings;
  return [
    `from ${from} through ${server} (TLS: ${tls})${user === undefined ? '' : ` as ${user}`}`,
    ...table(['TO', 'LAST MESSAGE', 'PROBLEM'], deliveries.map(({ to, sentAtMs, failure }) =>
      [to, sentAtMs === undefined ? '-' : timeText(sentAtMs), failure?.detail ?? '-'])),
  ];
}

export function addEmailCommands(program: Command, context: Context): void {
  const { offer, offerWith, world } = context;
  const read = (file?: string): string | undefined =>
    file && readInputText(resolve(world.workingDirectory, file)).replace(/\r?\n$/, '');
  program.command('email').description('get e-mail when a backup, drill or migration fails');
  offerWith(setEmail, async (input, files: { passwordFile?: string; caFile?: string }) => {
    const state = await setEmail.run(context,
      { ...input, password: read(files.passwordFile), ca: read(files.caFile) });
    return done(state, `failures are now mailed to ${state.settings?.to.join(', ')}; `
      + 'try it with `novacron email test`');
  }).option('--password-file <file>', 'the password of --user')
    .option('--ca-file <file>', 'the authority of the server\'s certificate, if it is private');
  offer(getEmail, (state) => done(state, ...stateLines(state)));
  offer(testEmail, (sent) =>
    done(sent, `the mail server has accepted a test message for ${sent.to.join(', ')}`));
  offer(removeEmail, (fields) =>
    done(fields, fields.changed ? 'e-mail is now off' : 'e-mail was already off'));
}
