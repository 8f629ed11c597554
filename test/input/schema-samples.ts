/** Valid files for each published schema, which the tests change one value or key at a time. */
import type { SchemaName } from '../../client/schemas/published.ts';

const checks = [{ tcp: 80, address: '192.0.2.1' }, { http: { port: 80, path: '/', status: 200, contains: 'ok' } }];
const tls = { certPath: 'a.pem', keyPath: '~/b.pem', caPath: '/c.pem' };

export const fullSpec = {
  name: 'web', project: 'shop', memory: '2GiB', vcpuCount: 2, machineType: 'q35', cpuModel: 'Westmere', failover: 'none',
  autonomy: 'none', labels: { tier: 'web' }, names: ['Shop.Example.net.'], pageGroup: 'web', guestAgent: true,
  uuid: '0B7E3C1A-52f4-4d0e-9a47-6f1d2c8e5b30', cpuTopology: { cores: 2 }, cpuFlags: ['+MD_CLEAR'], cpuLimit: 1.15,
  cpuWeight: 200, clock: 'utc', tpm: false, smbios: { serial: 'x' }, placement: { policy: 'balanced', rules: [' on  rack = a'] },
  firewall: { ruleSets: ['web'], addresses: ['192.0.2.9'] }, health: { checks, interval: '5s', runbook: ['reset'] },
  boot: { firmware: 'uefi', cloudInitUserData: '#cloud-config', order: ['root'] },
  disks: [
    { name: 'root', sourceImage: '/a.qcow2', size: '20G', format: 'raw', bus: 'scsi', limits: { iops: 5, bytesPerSecond: '1Gbit' } },
    { sizeBytes: 2 ** 30, volume: { kind: 'shared', name: 'v', server: { name: 's', address: '192.0.2.2', port: 7430 } } },
  ],
  nics: [{ address: '192.0.2.7/24', gateway: '192.0.2.1', macAddress: '52-54-00-AA-00-01', mtu: 9000, limits: { send: '100Mbit' } }],
};

export const samples: Record<SchemaName, readonly object[]> = {
  'apply': [
    { kind: 'RuleSet', name: 'web', allow: ['tcp  80, 443 from any'], onlyAt: 'primary', description: 'x' },
    { kind: 'DnsZone', name: 'Example.NET.', hook: 'hosted', ttl: '1min' },
    { kind: 'Image', name: 'a.qcow2', url: 'https://example.net/a', checksum: `SHA256:${'A'.repeat(64)}` },
    { kind: 'Template', name: 'small', memory: '1G', image: 'a.qcow2' },
    { kind: 'Project', name: 'shop', quota: { vmCount: 3, memoryBytes: '64GiB' }, ranges: ['192.0.2.64/26'] },
    { kind: 'VM', name: 'db', memory: '2GiB', disks: [{ sourceImage: '/a' }], state: 'stopped', protection: { to: 'offsite', rpo: '5s' } },
    { kind: 'Pool', name: 'web', template: 'web', min: 2, max: 9, cpu: '60%', addresses: '192.0.2.11-192.0.2.29/24' },
    { kind: 'Schedule', name: 'move', action: 'migrate', vm: 'db', every: '1d', bandwidth: '1Gbit', lanes: 2 },
    { kind: 'IncidentSettings', name: 'cluster', budget: 3 },
    { kind: 'SiteWatch', name: 'shop', probe: '192.0.2.1:7400', plan: { name: 'shop', repository: 'offsite', vms: [{ name: 'db' }] } },
  ],
  'vm': [{ $schema: 'vm.json', description: 'x', memoryBytes: 2 ** 30, image: '../a.qcow2' },
    { memory: '1G', boot: { kernel: 'vmlinuz', initrd: null, commandLine: 'quiet' }, nics: [{ address: '192.0.2.7/24' }] }, fullSpec],
  'recovery-plan': [{ name: 'shop', repository: 'offsite', vms: [{ name: 'db' }] }, {
    name: 'shop', repository: 'offsite', host: 'h2', rpo: '30s', verify: false, networks: { lab: 'dr' }, clouds: ['aws:eu-west-1'],
    hooks: [{ run: 'open', when: 'before', order: 1 }],
    vms: [{ name: 'db', order: 1, timeout: '5min', guest: 'trust', address: '2001:DB8::7/64', instanceTypes: { aws: 'm6i.large' },
      checks: [...checks, { console: 'login:' }] }],
  }],
  'experiment': [{ name: 'loss', targets: { label: 'a=b', count: 1 }, fault: 'kill', duration: '1min', steadyState: { promql: 'up', promqlMax: '1e-3' } }],
  'catalogue': [{ templates: { small: { url: 'a.qcow2', checksumList: 'SHA256SUMS', memory: '1G', diskSize: '8G', tpm: true } } }],
  'cloud': [
    { description: 'x', provider: 'aws', region: 'eu-west-1', subnet: 's', securityGroups: ['g'], endpoint: 'http://127.0.0.1:1', credentialsFile: '/c' },
    { provider: 'gcp', region: 'europe-west4', project: 'p', zone: 'z', bucket: 'b', subnet: 's' },
  ],
  'cloud-prices': [{ 'description': 'x', 'aws:eu-west-1': { date: '2026-12-01' } }],
  'clusters': [{ clusters: [{ name: 'east', url: 'https://east.example.net', tokenPath: 'east.token' }] }],
  'cli-config': [{ tls, payloadKeysPath: 'keys', ledger: '192.0.2.1:7400', authority: { address: 'h1', port: '7440' }, temporal: { address: 'h1:7233', namespace: 'novacron', tls } }],
};
