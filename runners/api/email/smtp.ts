/** Hands one message to the SMTP server. */
import { getCACertificates } from 'node:tls';
import { createTransport } from 'nodemailer';
import { CodedError } from '../../../contracts/failures.ts';
import { parseEndpoint } from '../../../contracts/input/fields.ts';
import type { StoredEmail } from '../../../contracts/monitoring/email.ts';
import { decryptStored } from '../../../lib/codec/stored-secret.ts';
import type { Services } from '../services.ts';
import { oneLine, type Message } from './message.ts';

const [connectMsMax, replyMsMax] = [10_000, 30_000];

interface SmtpError {
  readonly message: string;
  /** OpenSSL's cause, without its source position. */
  readonly reason?: string;
  readonly responseCode?: number | undefined;
  readonly recipient?: string | undefined;
  readonly rejectedErrors?: readonly SmtpError[];
}

function causeOf({ recipient, message, reason = message }: SmtpError): string {
  if (reason === 'wrong version number') return 'this port does not begin with TLS; try starttls';
  return recipient === undefined ? reason : `${recipient}: ${reason}`;
}

async function loginOf({ backend }: Services, { settings, encryptedPassword }: StoredEmail) {
  if (encryptedPassword === undefined || settings.user === undefined) return null;
  const { password } = decryptStored(encryptedPassword, (await backend.config()).payloadKeysPath,
    (id) => new CodedError('email/refused', `the password needs the payload key ${id}, which this `
      + 'API server lacks; set it again')) as { readonly password: string };
  return { user: settings.user, pass: password };
}

/** A server may quote a login that it refuses. */
const withoutLogin = (text: string, { user, pass }: { user: string; pass: string }): string =>
  [...[`\0${user}\0${pass}`, pass].map((sent) => Buffer.from(sent).toString('base64')), pass]
    .reduce((rest, secret) => rest.replaceAll(secret, '(hidden)'), text);

/** Fails unless every recipient is accepted: email/unreachable, or email/refused if it is final. */
export async function sendEmail(
  services: Services, stored: StoredEmail, to: readonly string[], { id, ...content }: Message,
): Promise<void> {
  const { server, tls, ca, from } = stored.settings;
  const [{ address: host, port }, auth] = [parseEndpoint(server)!, await loginOf(services, stored)];
  const transport = createTransport({
    host, port, ...auth && { auth },
    secure: tls === 'implicit', requireTLS: tls === 'starttls', ignoreTLS: tls === 'none',
    tls: {
      rejectUnauthorized: true, ca: ca ?? [...getCACertificates(), ...getCACertificates('system')],
    },
    dnsTimeout: connectMsMax, connectionTimeout: connectMsMax, greetingTimeout: replyMsMax,
    socketTimeout: replyMsMax,
  });
  const errors: readonly SmtpError[] = await transport.sendMail({
    ...content, from: { name: 'NovaCron', address: from }, to: [...to],
    messageId: `<${id}@${from.split('@')[1]}>`, headers: { 'Auto-Submitted': 'auto-generated' },
  }).then(({ rejectedErrors = [] }) => rejectedErrors,
    (error: SmtpError) => error.rejectedErrors ?? [error]);
  if (errors.length === 0) return;
  const cause = errors.map(causeOf).join('; ');
  const isFinal = errors.some(({ responseCode = 0 }) => responseCode >= 500);
  throw new CodedError(isFinal ? 'email/refused' : 'email/unreachable',
    `${server}: ${oneLine(auth ? withoutLogin(cause, auth) : cause).slice(0, 500)}`);
}
