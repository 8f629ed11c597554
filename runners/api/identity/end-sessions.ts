/** Ends sessions and logins with their consoles, for an admin or for the provider. */
import { failureOfError } from '../../../client/failure-of-error.ts';
import { auditedChanges } from '../../../contracts/api/audit.ts';
import type { AuditChange } from '../../../contracts/api/audit.ts';
import type { EndedSessions, SessionView } from '../../../contracts/api/sessions.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { Services } from '../services.ts';
import { isEndedBy } from './claims.ts';
import type { SessionFilter } from './sessions.ts';

/** Event streams need no call: they check their caller before each event. */
async function end(services: Services, matches: SessionFilter): Promise<SessionView[]> {
  const ended = await services.identities.endSessions(matches);
  await services.consoles.closeEnded();
  return ended;
}

/** Revokes the logins' certificates, and says what the user still has. */
async function finish(
  { logins, tokens, now }: Services, user: string, sessions: SessionView[],
): Promise<EndedSessions> {
  const problem = await logins.revokeEnded(user)
    .then(() => null, (error: unknown) => failureOfError(error).detail);
  return { user, sessions, tokens: tokens.heldBy(user, now()), problem };
}

/** For the audit log. */
export function changesOf(ended: readonly SessionView[]): AuditChange[] {
  const sessions = Object.fromEntries(ended.map(({ id, user }, at) => [at, `${id} of ${user}`]));
  return auditedChanges({ sessions }, {});
}

/** Failure: api/unknown. */
export async function endSession(services: Services, id: string): Promise<EndedSessions> {
  const [session] = await end(services, (one) => one.id === id);
  if (session !== undefined) return finish(services, session.user, [session]);
  throw new CodedError('api/unknown', `no session has the id ${id}; see \`novacron session list\``);
}

export async function endSessionsOf(services: Services, user: string): Promise<EndedSessions> {
  const problem = await services.identities.signOutEverywhere(user);
  const ended = await finish(services, user, await end(services, (one) => one.user === user));
  return { ...ended, problem: ended.problem ?? problem };
}

/** Providers wait only briefly, so certificates are left to the server's recurring revocation. */
export async function endByProvider(
  services: Services, logoutToken: string, address: string | undefined,
): Promise<boolean> {
  const logout = await services.identities.oidc().ofLogoutToken(logoutToken, services.now());
  const ended = await end(services, ({ provider, startedAtMs }) =>
    provider !== undefined && isEndedBy(logout, provider, startedAtMs));
  for (const [actor, sessions] of Map.groupBy(ended, ({ user }) => user)) {
    await services.audit.appendSoon({
      via: 'api', actor, action: 'receiveLogout', outcome: 'succeeded', address,
      changes: changesOf(sessions),
    });
  }
  return ended.length > 0;
}
