/** An input for every operation, and the same input as a command line and as a request. */
import { randomUUID } from 'node:crypto';
import { flagName } from '../../../cli/offer.ts';
import { commandPathOf, type Definition } from '../../../client/definition.ts';
import { hasBody, parametersOf } from '../../../contracts/api/operation.ts';
import { spec } from '../../cli/fake-world.ts';

export type Input = Record<string, any>;

const hosts = ['h2'];
const plan = { name: 'shop', repository: 'offsite', vms: [{ name: 'db', checks: [{ console: 'login:' }] }], clouds: ['aws:eu-west-1'] };
const experiment = { name: 'loss', targets: { label: 'tier=db' }, fault: 'kill' };
const short = { name: 'new', memory: '1G', image: '/a.qcow2' };
const probe = { memory: '64M', disks: [] };
const tsigKey = ' key k { algorithm hmac-sha256; secret c2VjcmV0; }; ';
const site = { kind: 'IncidentSettings', name: 'cluster' };
export const files: Input = { 'dns.key': tsigKey, 'plan.json': plan, 'experiment.json': experiment, 'short.json': short, 'whole.json': spec, 'probe.json': probe, 'f.wat': 'module', 'site.json': site };

/** By field. `undefined` leaves out a field that excludes another. */
const values: Input = {
  vm: 'db', host: 'h1', site: 'west', cloud: 'aws:eu-west-1', project: 'shop', name: 'one', snapshot: 'before',
  drill: 'drill/shop/r1', migration: 'migrate/db/r1', plan, spec: short, probe, to: 'h2', as: 'copy', first: ['db'],
  downtimeBudget: '200ms', bandwidth: '10MB', deadline: '1h', postCopy: 'never', lanes: 4, engine: 'stream',
  exactness: 'before-resume', mode: 'internet', share: 50, transport: 'tcp', throttle: 20, acceptLoss: true,
  via: 'offsite', instanceType: 'm5.large', maxCost: 25, prepareGuest: true, healthText: 'login', bootTimeout: '5min',
  concurrency: 3, order: 'name', window: '22:00-06:00', after: [{ vm: 'db', needs: 'db' }], fence: 'power is off',
  offered: true, limit: 5, cooldown: '1h', policy: 'balanced', grace: '5s', start: false, recovery: ['east'], restart: true,
  changes: { memory: '4G' }, discardDisks: ['data'], choice: 'cold', open: true, dryRun: true, run: 'r1', instance: 'i-1', segment: 'lab',
  every: '1h', catchUp: '2min', paused: true, update: undefined, cordon: true, repository: 'offsite', members: [1, 2], wait: true,
  set: { tier: 'db' }, remove: ['old'], placement: { policy: 'balanced' }, rpo: '10s', fencing: 'witness', group: 'shop',
  applicationConsistentEvery: '2h', force: true, from: 'offsite', until: '2h ago', branch: 'e1', point: '2027-01-05T14:30Z',
  hostDestroyed: true, deletedIn: 'aws:eu-west-1', change: 'compression=off', hosts, waves: [50, 100], soak: '1m',
  approval: true, timeout: '5s', roundTrips: 2, downtimeMargin: '20ms', bytesFactor: 2, promql: 'up', promqlMax: 1,
  function: 'check', value: 'off', percent: 50, days: 7, module: btoa('"module"'), fuel: 5_000_000, memory: '16MiB',
  on: ['runner-started'], env: ['A=b'], dir: ['/data:rw'], input: 'text', role: 'viewer', valid: '1d', actor: 'token:ci',
  action: 'migrateVm', user: 'oidc:ann', quota: { vmCount: 3 }, segments: ['lab'], templates: [], encrypted: true,
  label: 'tier=db', tiers: 'all:1h,1min:1d,1h:7d,1d:30d', yes: true, points: true, storagePrice: 1, writePrice: 2, downloadPrice: 3,
  zone: 'example.net', hook: 'hosted', ttl: '1min', cloudAddress: 'public', server: undefined, secretKey: undefined,
  writeOnce: true, fullCopy: true, excludeDisk: ['swap'], earlierVm: true, libvirt: 'h2',
  proposal: '0123456789ab',
  experiment, takeFrom: 'c0123456789abcdef', range: 'week',
  at: undefined, rdma: undefined, trustGuest: undefined, cron: undefined, timeZone: undefined, replace: undefined, id: undefined,
};

/** The fields that `values` leaves out, with what they need or exclude. */
export const alternatives: Record<string, Input> = {
  at: { to: 'west/h2', at: '192.0.2.1:7410' }, rdma: { rdma: true }, trustGuest: { trustGuest: true },
  cron: { cron: '@daily', timeZone: 'Europe/Berlin', every: undefined }, replace: { replace: true, as: undefined },
  server: { server: '127.0.0.1:5353', secretKey: tsigKey, hook: undefined },
  untracked: { untracked: true }, update: { update: true },
  id: { id: 'browser-1', user: undefined },
  perMember: { query: 'sum(up)', perMember: 2.5, cpu: undefined },
};

const poolValues: Input = {
  template: 'member', min: 1, max: 3, cpu: 60, query: undefined, perMember: undefined, addresses: '192.0.2.11-192.0.2.19/24',
  gateway: '192.0.2.1', names: ['web.example.net'], warmUp: '2min', drain: '5s', shrinkAfter: '1h', every: '10s',
};

interface Sample {
  readonly values?: Input;
  /** Optional fields without which it is refused. */
  readonly needs?: readonly string[];
  /** The command with its arguments, where that has its own syntax. Flags are added. */
  readonly words?: (input: Input) => string;
}

const labels = ({ set, remove }: Input): string => `${set ? 'tier=db' : ''} ${remove ? 'old-' : ''}`;
const toHosts = { values: { to: hosts } };
/** The command pages by itself. */
const paged = { values: { limit: 1_000, cursor: undefined, from: undefined }, needs: ['limit'] };
const applied = { files: [{ path: 'site.json', text: JSON.stringify(site) }], set: 'site', role: 'primary', prune: true, resume: undefined, untracked: undefined };
const ofNow = { values: { days: undefined } };
const offsite = { values: { name: 'offsite' } };
const flag = { values: { name: 'compression' } };

const samples: Record<string, Sample> = {
  createVm: { words: () => 'vm create --spec short.json' },
  editVm: { words: ({ vm }) => `vm edit ${vm} memory=4G` },
  deleteVm: { words: ({ vm }) => `vm delete ${vm} --yes` },
  abandonVm: { words: ({ vm }) => `vm delete ${vm} --yes --destroyed` },
  resolveVm: { words: ({ vm, choice }) => `vm resolve ${vm} --${choice}` },
  planMigration: { words: ({ vm }) => `migrate ${vm} --plan` },
  setMigration: { needs: ['bandwidth'] }, setEvacuation: { needs: ['bandwidth'] },
  evacuateHost: toHosts, drainHost: toHosts, scheduleEvacuation: toHosts, failoverHost: toHosts, failoverSite: toHosts,
  labelHost: { needs: ['set'], words: (input) => `host label ${input['host']} ${labels(input)}` },
  labelVm: { needs: ['set'], words: (input) => `vm label ${input['vm']} ${labels(input)} ${input['placement'] ? '--policy balanced' : ''}` },
  rebalance: { words: () => 'rebalance --apply' }, planRebalance: { words: () => 'rebalance --plan' },
  cancelRebalance: { words: () => 'rebalance --cancel' },
  setGroupMembers: { words: ({ members }) => `group members ${members}` },
  transferGroupLead: { values: { to: 1 }, words: ({ to }) => `group transfer --to ${to}` },
  reconcileLedger: { values: { keep: ['web=h1'], without: ['h2'], forget: ['db'] } },
  expectVm: { values: { spec }, words: ({ site, vm }) => `site expect ${site}/${vm} --spec whole.json` },
  reprotectVm: { values: { wait: '5s' } }, protectVm: { values: { to: 'offsite', wait: false } },
  protectDomains: {
    values: { domain: 'db', all: undefined, to: 'offsite', rawDisks: 'bitmaps', segment: ['lab'], wait: false }, needs: ['domain'],
    words: ({ host, domain, to }) => `protect --libvirt ${domain} --host ${host} ${to ? '--to offsite --as copy --rpo 10s --raw-disks bitmaps '
      + '--application-consistent-every 2h --exclude-disk swap --segment lab --plan --no-wait' : ''}`,
  },
  checkRepository: offsite, showRetention: offsite, undoRetention: offsite, setVerification: offsite, measureRepository: offsite,
  copyRepository: { values: { to: 'vault' } }, scheduleCopy: { values: { to: 'vault' } },
  setRetention: { values: { name: 'offsite', label: undefined } },
  upgradeRepository: { ...offsite, words: ({ name }) => `repository upgrade ${name} --yes` },
  removeRepository: { ...offsite, words: ({ name }) => `repository remove ${name} --yes` },
  deleteBranch: { values: { name: 'offsite' }, words: ({ name, vm, branch }) => `repository delete-branch ${name} ${vm} ${branch} --yes` },
  restoreVm: { needs: ['point', 'as'], words: ({ vm, replace }) => `restore ${vm} ${replace ? '--yes' : ''}` },
  revertSnapshot: { words: ({ vm, snapshot }) => `vm snapshot revert ${vm} ${snapshot} --yes` },
  recoverVms: {
    values: { mode: 'survey', to: 'aws:eu-west-1' },
    words: ({ mode, acceptLoss }) => `recover plan.json ${mode ? '--dry-run' : ''} ${acceptLoss ? '--yes' : ''}`,
  },
  planRecovery: { values: { vms: ['far'], host: undefined }, needs: ['vms', 'from'], words: ({ vms }) => `recover ${vms} --print-plan` },
  runDrill: { values: { strict: true } },
  planDrill: { values: { vms: ['db'], console: 'ready', tcp: 22, agent: true }, needs: ['from'] },
  planStandby: { words: () => 'cloud standby start plan.json --plan' },
  addDnsZone: { needs: ['hook'], words: ({ zone, secretKey }) => `dns add ${zone} ${secretKey ? '--key-file dns.key' : ''}` },
  setEmail: { values: {
    server: '127.0.0.1:2525', from: 'vms@example.net', to: ['ops@example.net'], tls: 'implicit', user: undefined, password: undefined, ca: undefined,
  } },
  watchSite: { values: { probe: '127.0.0.1:7443', lossMax: '5min' } },
  setIncidentSettings: { values: { mode: 'act', budget: 3 } },
  removeDnsZone: { values: { zone: 'example.org' } },
  diffFiles: { values: applied, words: () => 'diff site.json' }, applyFiles: { values: applied, words: () => 'apply site.json --yes' },
  exportFiles: { values: { kind: 'RuleSet' }, needs: ['kind'] }, forgetApplied: { values: { target: 'other' } },
  downloadImage: { values: { url: 'http://127.0.0.1:1/a.iso', checksum: 'a'.repeat(64) } },
  deleteImage: { values: { path: 'a.iso' } },
  cancelCreation: { values: { operation: `${btoa('create/db/r1')}.${randomUUID()}` } },
  setFlag: flag, resetFlag: flag, reportPaths: ofNow, reportAnomalies: ofNow,
  deployFunction: { values: { host: hosts }, words: ({ name }) => `function deploy ${name} f.wat` },
  listAudit: paged, listEvents: paged, endSessions: { needs: ['user'] },
  setProject: {
    values: { hosts: 'pool=a' },
    words: ({ project, quota }) => `project set ${project} ${quota ? '--vms 3 --hosts pool=a --segments lab --encryption required' : ''}`,
  },
  createProject: {
    values: { project: 'blog', hosts: 'pool=a', isolation: false, ranges: ['192.0.2.64/26'], ruleSets: ['one'] }, needs: ['ranges'],
    words: ({ project, quota }) => `project create ${project} ${quota ? '--vms 3 --hosts pool=a --segments lab --encryption required' : ''}`,
  },
  setProjectNetwork: { values: { isolation: 'on', ranges: ['192.0.2.128/26'], ruleSets: ['one'] } },
  setRuleSet: { values: { name: 'fresh', allow: ['tcp 80,443 from any'] } }, deleteRuleSet: { values: { name: 'unused' } },
  explainFirewall: { values: { from: '192.0.2.1', to: '192.0.2.2', traffic: 'tcp/80', as: '192.0.2.3' } },
  setPrice: { values: { from: '2999-01-01', backdate: true, vcpuHour: '0.01', memoryGibHour: '0.004', diskGibMonth: '0.08', currency: 'EUR' }, needs: ['currency'] },
  deletePrice: { values: { from: '2999-01-01', backdate: true } }, setBudget: { values: { amount: '500' } },
  reportChargeback: { values: { month: '2027-01', by: 'vm' }, words: () => 'report cost --month' },
  exportFocus: { values: { month: 'last', account: 'berlin' }, words: () => 'report cost --focus' },
  createPool: { values: { ...poolValues, name: 'fresh', project: undefined }, needs: ['cpu'] }, setPool: { values: poolValues },
  deletePool: { words: ({ name }) => `pool delete ${name} --yes` },
  setTemplate: { words: ({ name }) => `template set ${name} short.json` },
};

/** The fields that all three entrances have. */
export const sharedFields = ({ fields, route }: Definition): string[] =>
  Object.keys(fields).filter((key) => fields[key]!.json !== null || parametersOf(route).includes(key));

export function fullInput(id: string, definition: Definition): Input {
  const all = { ...values, ...samples[id]?.values };
  return Object.fromEntries(sharedFields(definition).map((key) => {
    if (key in all) return [key, all[key]];
    throw new Error(`give ${key} of ${id} a value in test/api/parity/samples.ts`);
  }));
}

export function leastInput(id: string, definition: Definition): Input {
  const needs = 'cron' in definition.fields ? ['every'] : samples[id]?.needs ?? [];
  return Object.fromEntries(Object.entries(fullInput(id, definition))
    .filter(([key]) => definition.fields[key]!.presence === 'required' || needs.includes(key)));
}

const textOf = (key: string, value: any): string => (key === 'after' ? value.map((pair: any) => `${pair.vm}=${pair.needs}`).join()
  : typeof value === 'object' && `${key}.json` in files ? `${key}.json` : String(value));

/** Null if the operation has no command. */
export function commandLine(id: string, { command = '', fields }: Definition, input: Input): string[] | null {
  const positional = [...command.matchAll(/(\w+)[>\]]/g)].map(([, key]) => key!);
  const own = samples[id]?.words?.(input);
  if (own === undefined && command === '') return null;
  const words = own?.trim().split(/ +/)
    ?? [...commandPathOf(command).split(' '), ...positional.filter((key) => key in input).map((key) => textOf(key, input[key]))];
  const flags = Object.entries(input).filter(([key]) => fields[key]!.flag && !positional.includes(key))
    .map(([key, value]) => (typeof value === 'boolean' ? flagName(value ? key : `no-${key}`) : `${flagName(key)}=${textOf(key, value)}`));
  return [...words, ...flags];
}

export function requestOf({ route }: Definition, { request, ...input }: Input): [string, unknown, Record<string, string>] {
  const path = route.replace(/{(\w+)}/g, (_, key: string) => encodeURIComponent(input[key]));
  const rest = Object.fromEntries(Object.entries(input).filter(([key]) => !parametersOf(route).includes(key)));
  const headers: Record<string, string> = request ? { 'idempotency-key': request } : {};
  return hasBody(route) ? [path, rest, headers] : [`${path}?${new URLSearchParams(rest)}`, undefined, headers];
}
