/** Health, sign-in, sessions and API tokens. */
import { z } from 'zod';
import {
  createToken, endSessions, listSessions, listTokens, revokeToken,
} from '../../../client/operations/access.ts';
import { readDurationMs } from '../../../client/parse.ts';
import { principal } from '../../../contracts/api/access.ts';
import { apiLimits, duration, optional } from '../../../contracts/api/requests.ts';
import { change } from '../../../contracts/api/resources.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { loginGrant, loginLifeMs } from '../../../lib/pki/logins.ts';
import { serve, type Handler } from '../defined.ts';
import { changesOf, endSession, endSessionsOf } from '../identity/end-sessions.ts';
import { httpOperation, type Operation } from '../operation.ts';
import { findProject } from './projects.ts';

const validMsMax = 3_650 * 86_400_000;

export const accessOperations: readonly Operation[] = [
  httpOperation({
    id: 'getHealth', route: 'GET /healthz', access: 'public',
    resource: 'cluster',
    summary: 'Check that the API server runs; `getStatus` checks the cluster',
    output: z.object({ healthy: z.boolean() }), run: async () => ({ healthy: true }),
  }),
  httpOperation({
    id: 'getSignIn', route: 'GET /v1/sign-in', access: 'public',
    resource: 'cluster',
    summary: 'Show where a browser signs in with OIDC, if that is configured',
    output: z.object({ oidcUrl: z.string().nullable(), hasDeviceFlow: z.boolean().optional() }),
    run: async ({ services: { config: { oidc } } }) => ({
      oidcUrl: oidc?.clientId === undefined ? null : '/v1/oidc/start',
      ...(oidc?.device && { hasDeviceFlow: true }),
    }),
  }),
  httpOperation({
    id: 'startOidc', route: 'GET /v1/oidc/start', access: 'public', output: 'redirect',
    resource: 'cluster',
    summary: 'Send a browser to the OIDC provider',
    run: async ({ services, http }) => http.redirect(await services.identities.oidc().begin(http)),
  }),
  httpOperation({
    id: 'finishOidc', route: 'GET /v1/oidc/callback', access: 'public', output: 'redirect',
    resource: 'cluster',
    summary: 'Take the OIDC provider\'s answer and start a session', isLenient: true,
    input: optional({
      code: z.string(), state: z.string(), iss: z.string(), session_state: z.string(),
      scope: z.string(), error: z.string(), error_description: z.string(),
    }),
    run: async ({ services: { identities }, http }) => {
      const user = await identities.oidc().finish(http);
      await identities.signIn(http, async () => user.principal, user.provider);
      return http.redirect('/');
    },
  }),
  httpOperation({
    id: 'signIn', route: 'POST /v1/session', access: 'public',
    resource: 'cluster',
    summary: 'Exchange a token for a session cookie', bodyBytesMax: apiLimits.signInBytesMax,
    input: { token: z.string().max(16_384) }, output: principal,
    run: ({ services: { identities }, http }, { token }) =>
      identities.signIn(http, () => identities.ofToken(token.trim())),
  }),
  httpOperation({
    id: 'getSession', route: 'GET /v1/session', access: 'self', summary: 'Show who you are',
    resource: 'cluster',
    output: principal, run: async (call) => call.principal,
  }),
  httpOperation({
    id: 'signOut', route: 'DELETE /v1/session', access: 'self', summary: 'End the session',
    resource: 'cluster',
    cli: ['logout'], output: change,
    run: async ({ services: { identities, logins }, http, principal: caller }) =>
      ({ changed: [identities.signOut(http), await logins.end(caller)].includes(true) }),
  }),
  httpOperation({
    id: 'createLogin', route: 'POST /v1/logins', access: 'administer', bypassesPolicies: true,
    resource: 'cluster',
    summary: 'Exchange an API token for a short-lived operator\'s certificate', cli: ['login'],
    input: {
      publicKey: z.string().max(1_024).describe('A new P-256 public key in PEM'),
      valid: duration.default('12h'),
    },
    output: loginGrant,
    run: async ({ services, http, trail }, { publicKey, valid }) => {
      const { logins, identities, backend } = services;
      const validMs = Math.ceil(readDurationMs({ text: valid, option: 'valid', bareUnit: 's' }));
      if (validMs < loginLifeMs.min || validMs > loginLifeMs.max || !/[a-z]/i.test(valid)) {
        throw new CodedError('input/invalid', `valid: ${valid}: write 30s to 7d, with its unit`);
      }
      const granted = await logins.begin(identities.applicantOf(http), publicKey, validMs);
      trail.note({ changes: [{ field: 'login', to: granted.name }] });
      return { ...granted, uiUrl: (await backend.config()).temporal.uiUrl };
    },
  }),
];

export const accessHandlers: readonly Handler[] = [
  serve(listTokens, async ({ services: { state, tokens } }) => {
    await state.tokens.latest();
    return tokens.list();
  }),
  serve(createToken, async (call, { valid, ...fields }) => {
    const { tokens, logins, now } = call.services;
    const createdBy = logins.userOf(call.principal);
    if (fields.project !== undefined) await findProject(call, fields.project);
    const validMs = Math.ceil(readDurationMs({ text: valid, option: 'valid', bareUnit: 's' }));
    // A bare 30 may mean days.
    if (validMs < 1_000 || validMs > validMsMax || !/[a-z]/i.test(valid)) {
      throw new CodedError('input/invalid', `valid: ${valid}: write 1s to 3650d, with its unit`);
    }
    const createdAtMs = now();
    const token = { ...fields, createdBy, createdAtMs, expiresAtMs: createdAtMs + validMs };
    return { ...token, secret: await tokens.create(token) };
  }),
  serve(revokeToken, ({ services }, { name }) => services.tokens.revoke(name)),
  serve(listSessions, ({ services }, { user }) => services.identities.listSessions(user)),
  serve(endSessions, async ({ services, trail }, { id, user }) => {
    if ((id === undefined) === (user === undefined)) {
      throw new CodedError('input/invalid', 'name either a session or a user');
    }
    const ended = await (id ? endSession(services, id) : endSessionsOf(services, user!));
    trail.note({ changes: changesOf(ended.sessions) });
    return ended;
  }),
];
