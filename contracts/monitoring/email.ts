/** The settings and the state of e-mail about failures. */
import { z } from 'zod';
import { failure } from '../api/resources.ts';
import { isAddressOrName, parseEndpoint } from '../input/fields.ts';

export const tlsModes = ['starttls', 'implicit', 'none'] as const;

/** Without a display name, so that nothing in it can add a header or a recipient. */
export const emailAddress = z.string('an e-mail address, e.g. ops@example.net').max(254)
  .regex(/^[\w.!#$%&'*+/=?^{|}~-]+@[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$/);

export const emailRecipients = z.array(emailAddress).min(1).max(10);

export const smtpServer = z.string('a name or an address with a port, e.g. smtp.example.net:587')
  .refine((text) => {
    const endpoint = parseEndpoint(text);
    return endpoint !== null && endpoint.port > 0 && isAddressOrName(endpoint.address);
  });

export const smtpCredential = z.string('one line of at most 1,000 characters').min(1).max(1_000)
  .refine((text) => !/\p{Cc}/u.test(text));

const emailSettings = z.object({
  server: z.string(), tls: z.enum(tlsModes), from: z.string(), to: z.array(z.string()),
  user: z.string().optional(), ca: z.string().optional(),
}).meta({ id: 'EmailSettings' });
export type EmailSettings = z.infer<typeof emailSettings>;

export const emailState = z.object({
  settings: emailSettings.optional().describe('Absent while e-mail is off'),
  deliveries: z.array(z.object({
    to: z.string(), sentAtMs: z.int().optional().describe('Of the last message about failures'),
    failure: failure.optional().describe('Why a message is waiting'),
  }).meta({ id: 'EmailDelivery' })),
}).meta({ id: 'EmailState' });
export type EmailState = z.infer<typeof emailState>;

/** The one ledger record of the kind `email`. */
export interface StoredEmail extends EmailState {
  readonly settings: EmailSettings;
  readonly encryptedPassword?: string | undefined;
}
export const emailRecordName = 'settings';
