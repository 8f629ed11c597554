/** The configuration of services. Only schemas are applied: nothing is opened or contacted. */
import type { z } from 'zod';
import { valueParsers, type Targets } from '../target.ts';

const [version, stateDir, revokedPath, url] = [1, 'state', '~/revoked.json', 'https://example.net:7443'];
const listen = { address: '127.0.0.1', port: 7400 };
const https = { certPath: '/a.pem', keyPath: '/a-key.pem' };
const tls = { ...https, caPath: '/ca.pem' };
const ledger = { ...listen, others: ['[::1]:7400'] };
const group = { id: 1, members: [{ ...listen, id: 1, name: 'a' }], founders: [1], listen };
const server = { url, tokenPath: '/token' };

const api = {
  operatorConfigPath: 'a.json', stateDir, listen, publicUrl: url, driftEveryMs: '10min', trustedProxies: ['192.0.2.0/28', '::1'],
  temporalUi: { listen, upstream: url }, webhooks: [{ url, secretPath: '/a' }], alerts: { actions: { Hot: 'drain' } },
  oidc: { issuer: url, audience: 'a', device: { clientId: 'a' }, grants: [{ group: 'a', role: 'admin', project: 'shop' }] },
  mcp: { mode: 'propose', approveWithin: '5min' }, requestsPerSecond: 10,
};
const control = {
  tls, revokedPath, ledger, payloadKeysPath: null, temporal: { address: 'a:7233', namespace: 'a', tls }, metrics: '0.0.0.0:9100',
  codec: { listen, origins: [url] }, site: { name: 'east', voices: [listen] }, prometheusUrl: url, buildId: '0.3.0',
  planHooks: { dns: { command: ['/bin/true'], timeout: '1min' } },
};
const sites = {
  group: 'europe', self: 'a', signingKeyPath: '/a', listen, tls, revokedPath,
  members: ['a', 'b', 'c', 'd'].map((name) => ({ ...listen, name, publicKeyPath: '/a' })),
};
const temporal = {
  version, databasePath: '/a', namespace: 'a', port: 7233, uiPort: 8233, codecEndpoint: url, dynamicConfig: { 'a.b': 1 },
  postgresql: { socketDir: '/a', port: 1, relayPort: 2, machineListDir: '/a' }, front: { listen, tls, revokedPath },
};

export const serviceTargets: Targets = {
  'service-config': async () => {
    const { withAbsolutePaths } = await import('../../../lib/input-file.ts');
    const { isTooDeep } = await import('../../../contracts/input/nesting.ts');
    const { checkInput } = await import('../../../contracts/input/problems.ts');
    const runners = await import('../../../runners/config.ts');
    const { authorityConfig, renewalConfig } = await import('../../../infra/cluster/service-config.ts');
    // What `readConfigFile` does after the syntax, which `spec-file` covers.
    const file = (schema: z.ZodType) => (value: unknown): unknown =>
      !isTooDeep(value) && checkInput({ schema, value: withAbsolutePaths(value, '/etc'), source: 'input' });
    return valueParsers({
      control: [file(runners.controlConfig), control],
      ledger: [file(runners.ledgerConfig), { tls, revokedPath, stateDir, listen, group, leaseTtlMs: '12s' }],
      site: [file(runners.siteConfig), { tls, revokedPath, stateDir, listen, group, sites }],
      volume: [file(runners.volumeGateConfig), { tls, stateDir, listen, ledger, volumes: [{ name: 'a', vm: 'db', socket: '/a' }] }],
      api: [file((await import('../../../runners/api/config.ts')).apiConfig), api, { ...api, https, web: { listen, url, https } }],
      kubernetes: [file((await import('../../../runners/kubernetes/config.ts')).controllerConfig),
        { kubernetes: server, api: server, namespace: 'a' }],
      temporal: [file((await import('../../../infra/temporal/embedded-config.ts')).embeddedConfig), temporal],
      front: [file((await import('../../../infra/temporal/front-config.ts')).frontConfig),
        { listen, behind: '127.0.0.1:7233', behindIsPlain: true, tls, revokedPath, ledger }],
      database: [file((await import('../../../infra/cluster/database/config.ts')).databaseConfig), {
        version, name: 'a', listen: { address: '::1' }, stateDir, credentialsDir: '/a', machineListDir: '/a', programDir: '/a',
        parameters: { work_mem: '8MB' } }],
      authority: [file(authorityConfig), { version, dir: '/a', listen, certificateLifeMs: 1 }],
      renewal: [file(renewalConfig), { version, authority: listen, certificates: [tls], copies: [{ from: https, to: https }] }],
      backup: [file((await import('../../../infra/cluster/backup/settings.ts')).backupConfig),
        { hostCopies: 1, copyDirectories: ['/a'], copyRepositories: ['a'], keep: { last: 1 } }],
      keyWrapper: [file((await import('../../../infra/cluster/backup/key-wrapping.ts')).keyWrapper),
        { kind: 'vault', ...server, mount: 'a/b', key: 'c' }],
      clusters: [file((await import('../../../client/diagnosis/clusters.ts')).clustersFile), { clusters: [{ name: 'a', ...server }] }],
    });
  },
};
