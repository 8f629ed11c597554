/** The usage of VMs and hosts over time, and e-mail about failures. */
import { z } from 'zod';
import * as resources from '../../contracts/api/resources.ts';
import { usageSeries } from '../../contracts/api/results/usage.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import {
  emailAddress, emailRecipients, emailState, smtpCredential, smtpServer, tlsModes,
} from '../../contracts/monitoring/email.ts';
import { usageRangeNames } from '../../contracts/monitoring/usage.ts';
import { operation, servedOperation } from '../definition.ts';
import { field, required, withPublishedDefault } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { readHostUsage, readVmUsage } from '../monitoring/usage.ts';
import { listOf } from '../parse.ts';

const range = withPublishedDefault(
  kinds.choice(usageRangeNames, { argument: 'range', help: 'how far to look back' }), 'hour');

export const getVmUsage = operation({
  route: 'GET /v1/vms/{vm}/usage', command: 'vm usage <vm>',
  summary: 'Show a VM\'s CPU, memory, disk, network and RPO over time',
  access: 'read', resource: 'vm', inProjects: true,
  input: { range }, perform: readVmUsage, output: usageSeries,
});

export const getHostUsage = operation({
  route: 'GET /v1/hosts/{host}/usage', command: 'host usage <host>',
  summary: 'Show a host\'s CPU, memory, disk, network and RPO over time',
  access: 'read', resource: 'cluster',
  input: { range }, perform: readHostUsage, output: usageSeries,
});

const forAdmins = { access: 'administer', resource: 'cluster' } as const;

/** Checked under its name, so that a refusal does not quote it. */
const password = field(
  smtpCredential.describe('If left out, it is kept while server, TLS, CA and user stay the same'),
  (text: string) => checkInput({
    schema: z.object({ password: smtpCredential }), value: { password: text }, source: 'e-mail',
  }).password);

export const setEmail = servedOperation({
  route: 'PUT /v1/email', command: 'email set', ...forAdmins,
  summary: 'Send e-mail when a backup, drill or migration fails, or replace its settings',
  input: {
    server: required(kinds.checked(smtpServer,
      { argument: 'host:port', help: 'the SMTP server, such as smtp.example.net:587' })),
    from: required(kinds.checked(emailAddress, { argument: 'address', help: 'the sender' })),
    to: required(kinds.checked(emailRecipients, {
      argument: 'addresses', help: 'up to 10 recipients (comma-separated or repeated)',
      parse: (text, earlier?: string[]) => [...earlier ?? [], ...listOf(text)],
    })),
    tls: kinds.choice(tlsModes,
      { argument: 'mode', help: 'default: implicit on port 465, and otherwise starttls' }),
    user: kinds.checked(smtpCredential, { argument: 'name', help: 'the account on the server' }),
    password,
    ca: kinds.checked(z.string().max(32_768)
      .describe('Certificates (PEM) to trust in place of the public and the system\'s ones')),
  },
  output: emailState,
});

export const getEmail = servedOperation({
  route: 'GET /v1/email', command: 'email show', ...forAdmins,
  summary: 'Show the e-mail settings, and the last delivery to each recipient', output: emailState,
});

export const testEmail = servedOperation({
  route: 'POST /v1/email/test', command: 'email test', ...forAdmins,
  summary: 'Send a test message to all recipients', output: z.object({ to: z.array(z.string()) }),
});

export const removeEmail = servedOperation({
  route: 'DELETE /v1/email', command: 'email remove', ...forAdmins,
  summary: 'Stop sending e-mail, and forget its settings', output: resources.change,
});
