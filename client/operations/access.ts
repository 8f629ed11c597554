/** API tokens, sessions and the audit log, which the API server keeps. */
import { z } from 'zod';
import { apiToken, projectName, roles } from '../../contracts/api/access.ts';
import { auditRecord } from '../../contracts/api/audit.ts';
import { complianceReport } from '../../contracts/api/compliance.ts';
import * as json from '../../contracts/api/requests.ts';
import { endedSessions, sessionView, userName } from '../../contracts/api/sessions.ts';
import { nameField } from '../../contracts/input/fields.ts';
import { servedList, servedOperation } from '../definition.ts';
import { required, withDefault, withPublishedDefault } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';

const forAdmins = { access: 'administer', resource: 'cluster' } as const;

export const listTokens = servedList({
  route: 'GET /v1/tokens', command: 'token list', summary: 'List tokens, without their secrets',
  ...forAdmins, item: apiToken, key: ({ name }) => name,
});

export const createToken = servedOperation({
  route: 'POST /v1/tokens', command: 'token create <name>', ...forAdmins,
  summary: 'Create an API token; its secret is shown only once',
  input: {
    name: required(kinds.passed<string>(nameField(40, 'ci'))),
    role: required(kinds.choice(roles, { argument: 'role', help: 'what it may do' })),
    project:
      kinds.checked(projectName, { argument: 'name', help: 'limit the role to this project' }),
    valid: withPublishedDefault(
      kinds.checked(json.duration, { argument: 'time', help: 'time until it expires' }), '90d'),
  },
  output: apiToken.extend({ secret: z.string() }),
});

export const revokeToken = servedOperation({
  route: 'DELETE /v1/tokens/{name}', command: 'token revoke <name>', ...forAdmins,
  summary: 'Revoke an API token and end its sessions and logins', output: apiToken,
});

export const listSessions = servedList({
  route: 'GET /v1/sessions', command: 'session list', ...forAdmins,
  summary: 'List the sessions of browsers and the logins of the CLI, oldest first',
  input: { user: kinds.checked(userName, { argument: 'user', help: 'only of this user' }) },
  item: sessionView, key: ({ startedAtMs, id }) => `${startedAtMs} ${id}`,
});

export const endSessions = servedOperation({
  route: 'POST /v1/sessions/end', command: 'session end [id]', ...forAdmins,
  summary: 'End one session, or all sessions and access tokens of a user',
  input: {
    id: kinds.text('id', 'the session, as the list shows it'),
    user: kinds.checked(userName, { argument: 'user', help: 'all of this user, e.g. oidc:ann' }),
  },
  output: endedSessions,
});

const recordPages = {
  input: {
    limit: withDefault(kinds.checked(json.pageSize), json.apiLimits.pageSizeDefault),
    cursor: kinds.checked(z.string().regex(/^\d{1,15}$/)),
    actor: kinds.text('name', 'only this actor, e.g. token:ci'),
    action: kinds.text('name', 'only this action, e.g. migrateVm'),
    from: kinds.checked(z.int().min(0).describe('Only records with this index or a higher one')),
  },
  output: z.object({ items: z.array(auditRecord), nextCursor: z.string().nullable() })
    .meta({ id: 'AuditPage' }),
};

export const listAudit = servedOperation({
  route: 'GET /v1/audit', command: 'audit list', summary: 'List the newest changes and refusals',
  ...forAdmins, ...recordPages,
});

export const listEvents = servedOperation({
  route: 'GET /v1/events', command: 'events', summary: 'List the newest finished changes',
  access: 'read', resource: 'projects', inProjects: true, ...recordPages,
});

export const getCompliance = servedOperation({
  route: 'GET /v1/compliance', command: 'report compliance', ...forAdmins,
  summary: 'Collect evidence for SOC 2, GDPR and HIPAA controls', output: complianceReport,
});
