/** Configuration file of the API server. */
import { z } from 'zod';
import { projectName, roles } from '../../contracts/api/access.ts';
import {
  countField, durationField, endpointField, pathField,
} from '../../contracts/input/fields.ts';
import { addProblem } from '../../contracts/input/problems.ts';

const secureUrl = z.url('an https URL without a password, or http on loopback')
  .regex(/^(https:\/\/[^@/]+|http:\/\/(localhost|127\.0\.0\.1|\[::1\])(:\d+)?)(\/|$)/);

const addressOrNetwork = z.union([z.ipv4(), z.ipv6(), z.cidrv4(), z.cidrv6()]);

const httpsField = z.strictObject({
  /** Certificate chain (PEM). It is read again when it changes. */
  certPath: pathField,
  /** Its private key (PEM). */
  keyPath: pathField,
});

export const apiConfig = z.strictObject({
  /** Version of the file format. */
  version: z.literal(1).default(1),
  /** A command-line configuration, with whose certificate the server acts. */
  operatorConfigPath: pathField,
  /** Folder of the audit log, recorded usage, and this server's copy of tokens and templates. */
  stateDir: pathField,
  /** Access file of the PostgreSQL database in which several servers share audit log and usage. */
  databasePath: pathField.optional(),
  /** Listen address. Beyond loopback it needs `https`, or an https `publicUrl` of a proxy. */
  listen: endpointField,
  /** The server's own TLS; null serves plain HTTP. */
  https: httpsField.nullable().default(null),
  /** A second listener with TLS for other computers, so that `listen` can stay on loopback. */
  web: z.strictObject({
    /** Listen address. */
    listen: endpointField,
    /** The address that users open, which `init` prints. */
    url: z.url({ protocol: /^https$/, error: 'a URL, e.g. https://192.0.2.11:7443' }).optional(),
    /** Its certificate. */
    https: httpsField,
  }).nullable().default(null),
  /** Serves Temporal's UI to signed-in users, with payloads decrypted. */
  temporalUi: z.strictObject({
    /** Listen address. It uses the certificate of `web`, or else that of `https`. */
    listen: endpointField,
    /** The UI itself, which must have no sign-in and no public path of its own. */
    upstream: z.url({ protocol: /^https?$/, error: 'a URL, e.g. http://127.0.0.1:8233' }),
    /** The address that browsers use, if a proxy is in front: the page's host with another port. */
    publicUrl: z.url({ protocol: /^https?$/, error: 'a URL, e.g. https://vms.example.net:7444' })
      .nullable().default(null),
  }).nullable().default(null),
  /** The address that browsers use, if a proxy is in front. */
  publicUrl: z.url({ protocol: /^https?$/, error: 'a URL, e.g. https://vms.example.net' })
    .nullable().default(null),
  /** How often the cluster is compared with what was applied, for `metrics`. */
  driftEveryMs: durationField(5_000, 3_600_000, '10min').default(600_000),
  /** Addresses or networks of proxies whose `X-Forwarded-For` names the caller. */
  trustedProxies: z.array(z.string('an IP address or a network, e.g. 192.0.2.5 or 192.0.2.0/28')
    .refine((text) => addressOrNetwork.safeParse(text).success)).max(1_000).default([]),
  /** An OpenID Connect provider; null for API tokens only. */
  oidc: z.strictObject({
    /** The provider's issuer URL. */
    issuer: secureUrl,
    /** The `aud` that access tokens must have. */
    audience: z.string().trim().min(1),
    /** False refuses ID tokens as bearer tokens. If absent, those for `audience` work. */
    acceptIdTokens: z.boolean().optional(),
    /** The client with which browsers sign in. */
    clientId: z.string().trim().min(1).optional(),
    /** File with that client's secret; none for a public client. */
    clientSecretPath: pathField.optional(),
    /** How the secret is sent. Google needs `client_secret_post`. */
    clientAuthMethod: z.enum(['client_secret_basic', 'client_secret_post'])
      .default('client_secret_basic'),
    /** Scopes that a browser asks for. */
    scope: z.string().default('openid'),
    /** The client with which `novacron login` signs in by the device flow. */
    device: z.strictObject({
      /** Its id. Google and Okta need another type of client than for browsers. */
      clientId: z.string().trim().min(1),
      /** File with its secret; none for a public client. */
      clientSecretPath: pathField.optional(),
      /** Scopes that it asks for. Default: `oidc.scope`. */
      scope: z.string().optional(),
    }).optional(),
    /** The claim that names the user. */
    userClaim: z.string().trim().default('sub'),
    /** The claim that lists the user's groups; a nested one as in `realm_access.roles`. */
    groupsClaim: z.string().trim().default('groups'),
    /** The roles of groups. */
    grants: z.array(z.strictObject({
      /** Another claim than `groupsClaim`. `email` matches only a verified address. */
      claim: z.string().trim().min(1).optional(),
      /** A value of that claim. */
      group: z.string().trim(),
      /** Its role. */
      role: z.enum(roles),
      /** Limits the role to this project. */
      project: projectName.optional(),
    })).max(10_000),
  }).nullable().default(null),
  /** Addresses that get each event of the audit log. */
  webhooks: z.array(z.strictObject({
    /** Where events are posted. Redirects are not followed. */
    url: secureUrl,
    /** File with the signing secret, in base64. */
    secretPath: pathField,
  })).max(32).default([]),
  /** Cedar policies that are added to the built-in ones. */
  policyPath: pathField.nullable().default(null),
  /** What Alertmanager's webhook does. */
  alerts: z.strictObject({
    /** By alert name: `cordon` or `drain` the host in the label `host`, or `rebalance`. */
    actions: z.record(z.string(), z.enum(['cordon', 'drain', 'rebalance'])).default({}),
    /** Only logs what it would do. */
    dryRun: z.boolean().default(true),
    /** Most actions in any 60 minutes. */
    actionsPerHour: countField(1, 1_000, 2).default(2),
  }).prefault({}),
  /** What assistants may do at `/mcp` (docs/guides/assistants.md). */
  mcp: z.strictObject({
    /** `read` offers the tools that read, and `propose` also those that propose a change. */
    mode: z.enum(['off', 'read', 'propose']).default('read'),
    /** A proposal expires after this time. */
    approveWithin: durationField(60_000, 86_400_000, '10min').default(600_000),
  }).prefault({}),
  /** Days of recorded usage to keep for cost reports. */
  usageKeptDays: countField(100, 10_000, 800).default(800),
  /** Rate limit for each identity. */
  requestsPerSecond: countField(1, 100_000, 100).default(100),
  /** Listen address for /metrics and /healthz, which need no token. Default: none. */
  metrics: endpointField.optional(),
  /** Least severe level that is logged. */
  logLevel: z.enum(['trace', 'debug', 'info', 'warn', 'error', 'silent']).default('info'),
}).superRefine(({ listen, https, publicUrl, web, temporalUi }, context) => {
  const requireTls = (path: string[], address: string, proxy: string | null): void => {
    if (proxy?.startsWith('https:') || /^(localhost|127\.[\d.]+|::1)$/.test(address)) return;
    addProblem(context, path, `tokens would reach ${address} unencrypted: set https, `
      + 'or set publicUrl to the https address of your proxy');
  };
  if (https !== null) return;
  requireTls(['listen'], listen.address, publicUrl);
  if (web !== null || temporalUi === null) return;
  requireTls(['temporalUi', 'listen'], temporalUi.listen.address, temporalUi.publicUrl);
});
export type ApiConfig = z.infer<typeof apiConfig>;

/** Whether a proxy is in front whose address the server does not know. */
export const hasUnknownProxy = ({ publicUrl, temporalUi, trustedProxies }: ApiConfig): boolean =>
  trustedProxies.length === 0 && (publicUrl ?? temporalUi?.publicUrl ?? null) !== null;
