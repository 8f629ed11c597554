/** The e-mail settings. The password is stored encrypted, and no operation returns it. */
import { randomUUID, X509Certificate } from 'node:crypto';
import {
  getEmail, removeEmail, setEmail, testEmail,
} from '../../../client/operations/monitoring.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { emailRecordName } from '../../../contracts/monitoring/email.ts';
import type {
  EmailSettings, EmailState, StoredEmail,
} from '../../../contracts/monitoring/email.ts';
import { encryptStored } from '../../../lib/codec/stored-secret.ts';
import { serve, type Handler } from '../defined.ts';
import { testText } from '../email/message.ts';
import { pageUrlOf, setRecipients } from '../email/sender.ts';
import { sendEmail } from '../email/smtp.ts';
import type { Call } from '../operation.ts';

type Request = ReturnType<typeof setEmail.read>;

const invalid = (detail: string): CodedError => new CodedError('input/invalid', detail);

const readStored = async ({ services }: Call): Promise<StoredEmail | undefined> =>
  (await services.state.email.latest()).get(emailRecordName);

const readSettings = async (call: Call) => (await readStored(call))?.settings;

async function readState(call: Call): Promise<EmailState> {
  const { settings, deliveries = [] } = await readStored(call) ?? {};
  return { settings, deliveries };
}

/** Drops everything else, such as a private key in the same file. */
function certificatesIn(text: string): string {
  try {
    return (text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [text])
      .map((pem) => new X509Certificate(pem).toString()).join('');
  } catch {
    throw invalid('the CA is not a certificate in PEM form');
  }
}

function settingsOf({ server, from, to, user, password, ca, ...given }: Request): EmailSettings {
  const { tls = server.endsWith(':465') ? 'implicit' : 'starttls' } = given;
  if (password !== undefined && user === undefined) throw invalid('a password needs a user');
  if (tls === 'none' && (user ?? ca) !== undefined) {
    throw invalid('a user or a CA needs TLS: choose starttls or implicit, or leave them out');
  }
  return {
    server, tls, from, to: [...new Set(to)], ...user && { user },
    ...ca !== undefined && { ca: certificatesIn(ca) },
  };
}

/** A password that followed a change of server could be read there. */
function keptPassword(settings: EmailSettings, old: StoredEmail | undefined): string | undefined {
  if (settings.user === undefined) return undefined;
  const keys = ['server', 'tls', 'ca', 'user'] as const;
  if (keys.every((key) => old?.settings[key] === settings[key])) return old?.encryptedPassword;
  throw invalid(`give the password of ${settings.user}; a stored one is kept only while the `
    + 'server, TLS, CA and user stay the same');
}

async function store(call: Call, request: Request): Promise<EmailState> {
  const [{ services }, { password }, settings] = [call, request, settingsOf(request)];
  const { payloadKeysPath } = await services.backend.config();
  await services.state.email.update((records) => {
    const old = records.get(emailRecordName);
    const encryptedPassword = password === undefined ? keptPassword(settings, old)
      : encryptStored({ password }, payloadKeysPath);
    records.set(emailRecordName, {
      settings, ...encryptedPassword && { encryptedPassword },
      deliveries: settings.to.map((to) => old?.deliveries.find((one) => one.to === to) ?? { to }),
    });
  });
  await setRecipients(services, settings.to);
  return readState(call);
}

export const emailHandlers: readonly Handler[] = [
  serve(setEmail, store, readSettings),
  serve(getEmail, readState),
  serve(testEmail, async (call) => {
    const [{ services, principal }, stored] = [call, await readStored(call)];
    if (stored === undefined) throw new CodedError('email/unknown', 'there is no mail server');
    const { to } = stored.settings;
    await sendEmail(services, stored, to,
      { id: randomUUID(), ...testText(principal.name, pageUrlOf(services)) });
    return { to };
  }),
  serve(removeEmail, async ({ services }) => {
    const changed = await services.state.email.update((all) => all.delete(emailRecordName));
    await setRecipients(services, []);
    return { changed };
  }, readSettings),
];
