/** The parts that all requests share. */
import { join } from 'node:path';
import type { Logger } from 'pino';
import type { Backend } from '../../client/backend.ts';
import type { VmRequest } from '../../contracts/input/vm-request.ts';
import { readInputText } from '../../lib/input-file.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import { AuditLog } from './audit/audit-log.ts';
import type { Tracing } from '../metrics/otlp-tracing.ts';
import type { ApiConfig } from './config.ts';
import { Consoles } from './console.ts';
import { IdempotencyKeys } from './idempotency.ts';
import { Identities } from './identity/identities.ts';
import { Logins } from './identity/logins.ts';
import { loadPolicy } from './identity/policy.ts';
import type { Policy } from './identity/policy.ts';
import { Tokens } from './identity/tokens.ts';
import { CallerLimits } from './limits/caller-limits.ts';
import { sharedReads, type SharedRead } from './shared-reads.ts';
import { StateFile } from './state-file.ts';

export interface ServiceParts {
  readonly config: ApiConfig;
  readonly backend: Backend;
  readonly log: Logger;
  readonly now: () => number;
  readonly tracing?: Tracing | null;
}

export interface Services extends ServiceParts {
  readonly audit: AuditLog;
  readonly tokens: Tokens;
  readonly logins: Logins;
  readonly templates: StateFile<VmRequest>;
  readonly identities: Identities;
  readonly revoked: RevocationList;
  readonly policy: Policy;
  readonly idempotencyKeys: IdempotencyKeys;
  readonly consoles: Consoles;
  readonly shared: SharedRead;
  readonly limits: CallerLimits;
  /** When each alert was acted on, by request id. */
  readonly handledAlerts: StateFile<number>;
}

export async function openServices(
  parts: ServiceParts, actions: Parameters<typeof loadPolicy>[0],
): Promise<Services> {
  const { config: { stateDir, policyPath }, backend } = parts;
  const audit = await AuditLog.open(join(stateDir, 'audit'), parts.now);
  const tokens = new Tokens(join(stateDir, 'tokens.json'));
  const { tls: { caPath }, revokedPath } = await backend.config();
  const revoked = openRevocationList({ path: revokedPath, caPath });
  const logins = new Logins({ ...parts, stateDir, tokens });
  return {
    ...parts, shared: sharedReads(parts.now),
    limits: new CallerLimits(parts.config, parts.now),
    audit, tokens, logins, templates: new StateFile(join(stateDir, 'templates.json')),
    identities: new Identities({ ...parts, audit, tokens, logins, caPath, revoked }), revoked,
    policy: policyPath === null ? loadPolicy(actions)
      : loadPolicy(actions, readInputText(policyPath), policyPath),
    idempotencyKeys: new IdempotencyKeys(join(stateDir, 'idempotency')),
    consoles: new Consoles(), handledAlerts: new StateFile(join(stateDir, 'alerts.json')),
  };
}
