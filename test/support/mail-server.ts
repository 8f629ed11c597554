/** Mailpit, a real SMTP server, on loopback. It accepts mail for example.net and relays nothing. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { installed } from '../../lab/stores/installed.ts';
import { retryOnError } from '../../lib/poll.ts';
import { freePort } from '../../runners/free-port.ts';

export const mailPassword = 'pä$$"word-7';
const toMailpit = { starttls: '--smtp-require-starttls', implicit: '--smtp-require-tls' };

export async function startMailServer(tls: 'starttls' | 'implicit' | 'none' = 'starttls', certifiedName = 'IP:127.0.0.1') {
  const dir = mkdtempSync(join(tmpdir(), 'novacron-mail-'));
  const [server, web] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  execFileSync('openssl', ['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-subj', '/CN=mail',
    '-addext', `subjectAltName=${certifiedName}`, '-keyout', 'key.pem', '-out', 'cert.pem'], { cwd: dir, stdio: 'ignore' });
  writeFileSync(join(dir, 'users'), `vms:${mailPassword}\n`);
  const child = spawn(join(await installed('mailpit'), 'bin/mailpit'), [
    '--smtp', server, '--listen', web, '--database', 'mail.db', '--disable-version-check', '--smtp-disable-rdns', '--enable-chaos',
    '--smtp-allowed-recipients', '@example\\.net$',
    ...tls === 'none' ? [] : [toMailpit[tls], '--smtp-tls-cert', 'cert.pem', '--smtp-tls-key', 'key.pem', '--smtp-auth-file', 'users'],
  ], { cwd: dir, stdio: 'ignore' });
  const closed = once(child, 'close');
  const stop = async () => void (child.kill(), await closed);
  onTestFinished(() => stop().then(() => rmSync(dir, { recursive: true })));
  const ask = async (path: string, init?: RequestInit): Promise<any> => (await fetch(`http://${web}/api/v1/${path}`, init)).json();
  await retryOnError(() => ask('messages'), { timeoutMs: 60_000, intervalMs: 200 });
  const login = { user: 'vms', password: mailPassword, ca: readFileSync(join(dir, 'cert.pem'), 'utf8') };
  return {
    stop, login,
    /** The input of `setEmail`. */
    settings: { server, tls, from: 'vms@example.net', to: ['ops@example.net'], ...tls !== 'none' && login },
    /** Makes it answer 451, as with greylisting. */
    defer: (isOn: boolean) => ask('chaos', { method: 'PUT', body: JSON.stringify({ Recipient: { ErrorCode: 451, Probability: isOn ? 100 : 0 } }) }),
    /** Oldest first. */
    messages: async (): Promise<{ subject: string; text: string; to: string[] }[]> =>
      Promise.all((await ask('messages')).messages.toReversed().map(async ({ ID }: any) => {
        const { Subject, Text, To, Bcc } = await ask(`message/${ID}`);
        return { subject: Subject, text: Text.replaceAll('\r\n', '\n'), to: [...To, ...Bcc].map(({ Address }) => Address) };
      })),
  };
}
