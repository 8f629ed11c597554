/** The parts that all requests share. */
import { join } from 'node:path';
import type { Logger } from 'pino';
import type { Backend } from '../../client/backend.ts';
import { readInputText } from '../../lib/input-file.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import { Authors } from './apply/authors.ts';
import type { DriftWatch } from './apply/drift.ts';
import { ImageDownloads } from './apply/image-downloads.ts';
import { openSharedStore } from './audit/database/shared-log.ts';
import { openFileStore, type AuditStore } from './audit/store.ts';
import type { Tracing } from '../metrics/otlp-tracing.ts';
import { UsageRecord } from './chargeback/usage-record.ts';
import type { ApiConfig } from './config.ts';
import { Consoles } from './console.ts';
import { Identities } from './identity/identities.ts';
import { Logins } from './identity/logins.ts';
import { loadPolicy } from './identity/policy.ts';
import type { Policy } from './identity/policy.ts';
import { Tokens } from './identity/tokens.ts';
import { CallerLimits } from './limits/caller-limits.ts';
import { OpenPoints } from './recovery/open-points.ts';
import { sharedReads, type SharedRead } from './shared-reads.ts';
import { IdempotencyKeys } from './shared/idempotency.ts';
import { SharedState } from './shared/shared-state.ts';

export interface ServiceParts {
  readonly config: ApiConfig;
  readonly backend: Backend;
  readonly log: Logger;
  readonly now: () => number;
  readonly tracing?: Tracing | null;
}

export interface Services extends ServiceParts, AuditStore {
  readonly tokens: Tokens;
  readonly logins: Logins;
  readonly state: SharedState;
  readonly identities: Identities;
  readonly revoked: RevocationList;
  readonly policy: Policy;
  readonly idempotencyKeys: IdempotencyKeys;
  readonly consoles: Consoles;
  readonly openPoints: OpenPoints;
  readonly shared: SharedRead;
  readonly drift: DriftWatch;
  readonly imageDownloads: ImageDownloads;
  readonly limits: CallerLimits;
  readonly usage: UsageRecord;
}

export async function openServices(
  parts: ServiceParts, actions: Parameters<typeof loadPolicy>[0],
): Promise<Services> {
  const { config: { stateDir, policyPath, databasePath }, backend } = parts;
  const { audit, positions } = await (databasePath === undefined
    ? openFileStore(stateDir, parts.now) : openSharedStore({ ...parts, stateDir, databasePath }));
  const ledger = () => backend.ledger();
  const { verifierKey } = audit.head();
  const state = await SharedState.open({ ...parts, stateDir, verifierKey, ledger });
  const tokens = new Tokens(state.tokens);
  const { tls: { caPath }, revokedPath } = await backend.config();
  const revoked = openRevocationList({ path: revokedPath, caPath });
  const logins = new Logins({ ...parts, state, tokens });
  return {
    ...parts, shared: sharedReads(parts.now),
    drift: { authors: new Authors(audit), latest: null, comparedAtMs: parts.now(), dueAtMs: 0 },
    imageDownloads: new ImageDownloads(),
    limits: new CallerLimits(parts.config, parts.now),
    audit, positions, tokens, logins, state, revoked,
    identities: new Identities({ ...parts, audit, state, tokens, logins, caPath, revoked }),
    policy: policyPath === null ? loadPolicy(actions)
      : loadPolicy(actions, readInputText(policyPath), policyPath),
    idempotencyKeys: new IdempotencyKeys({ ...parts, dir: join(stateDir, 'idempotency'), ledger }),
    consoles: new Consoles(), openPoints: new OpenPoints(), usage: await UsageRecord.open(parts),
  };
}
