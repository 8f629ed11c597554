/** Sessions of browsers and of the CLI, and the device flow that starts the latter. */
import { z } from 'zod';
import { apiToken } from './access.ts';

export const userName = z.string('a user as `session list` shows it, e.g. oidc:ann or token:ci')
  .max(300).regex(/^(oidc|token|certificate):./);

export const sessionView = z.object({
  id: z.string().describe('Not a secret'), kind: z.enum(['browser', 'cli']), user: z.string(),
  address: z.string().optional().describe('Where it was started from'),
  startedAtMs: z.int(), expiresAtMs: z.int(),
}).meta({ id: 'Session' });
export type SessionView = z.infer<typeof sessionView>;

export const endedSessions = z.object({
  user: z.string(), sessions: z.array(sessionView),
  tokens: z.array(apiToken).describe('Tokens that the user has made and that still work'),
  problem: z.string().nullable().describe('Why access is not revoked everywhere yet'),
}).meta({ id: 'EndedSessions' });
export type EndedSessions = z.infer<typeof endedSessions>;

export const deviceCode = z.object({
  flow: z.string().describe('The secret to poll with'),
  userCode: z.string(), verificationUrl: z.string(), expiresAtMs: z.int(),
  waitMs: z.int().describe('Time until the first poll'),
}).meta({ id: 'DeviceCode' });
export type DeviceCode = z.infer<typeof deviceCode>;

export const devicePoll = z.object({
  state: z.enum(['pending', 'approved']),
  waitMs: z.int().optional().describe('While pending: time until the next poll'),
  token: z.string().optional().describe('Once approved: the bearer token for one `createLogin`'),
}).meta({ id: 'DevicePoll' });
export type DevicePoll = z.infer<typeof devicePoll>;
