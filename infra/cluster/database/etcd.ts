/**
 * Runs this machine's member of etcd, in which Patroni elects the primary:
 * `node infra/cluster/database/etcd.ts --config FILE`. A new member adds itself as a learner and
 * asks for its vote once it has caught up, so that no majority depends on an empty disk.
 */
import { spawn } from 'node:child_process';
import { tolerantCountMin } from '../../../contracts/ledger/control-machines.ts';
import { ports } from '../machine.ts';
import { credentialFiles, etcdDir, hasEtcdState, membersOf } from './config.ts';
import { etcdMemberAt, etcdMembers, httpsUrl } from './member-apis.ts';
import { liveWith, openService, persist } from './service.ts';

const service = await openService('etcd');
const { config, config: { name, listen: { address } } } = service;
const [clientUrl, peerUrl] = [httpsUrl(address, ports.etcd), httpsUrl(address, ports.etcdPeers)];

/** Returns the flags of a first start, or nothing while this machine is not to have a vote. */
async function enter(): Promise<Record<string, string> | undefined> {
  const { length } = membersOf(config);
  // A member that has its state ignores these flags.
  if (hasEtcdState(config) || length === 1) return { 'initial-cluster': `${name}=${peerUrl}` };
  if (length < tolerantCountMin) return undefined;
  const present = await etcdMembers(config, 'list');
  const own = etcdMemberAt(present, address);
  if (own?.name !== undefined) {
    throw new Error(`${etcdDir(config)} has lost its votes. Run \`novacron control remove ${
      name}\` on another control machine, and join this one again`);
  }
  const members = own !== undefined ? present
    : await etcdMembers(config, 'add', { peerURLs: [peerUrl], isLearner: true });
  return {
    'initial-cluster-state': 'existing',
    'initial-cluster': members.map(({ ID, name: other = ID, peerURLs: [url] }) =>
      `${url === peerUrl ? name : other}=${url}`).join(),
  };
}

const { ca, cert, key } = credentialFiles(config.credentialsDir);
// As flags, because etcd 3.4 switches its JSON API off when it reads a configuration file.
const flags = {
  ...await persist(service, 'joining etcd', enter),
  name, 'data-dir': etcdDir(config), 'initial-cluster-token': 'novacron',
  'listen-client-urls': clientUrl, 'advertise-client-urls': clientUrl,
  'listen-peer-urls': peerUrl, 'initial-advertise-peer-urls': peerUrl,
  'client-cert-auth': true, 'trusted-ca-file': ca, 'cert-file': cert, 'key-file': key,
  'peer-client-cert-auth': true, 'peer-trusted-ca-file': ca,
  'peer-cert-file': cert, 'peer-key-file': key,
  // Guests share the disk and the CPUs, so a late heartbeat must not cause an election.
  'heartbeat-interval': 200, 'election-timeout': 2_000, 'pre-vote': true,
  // Patroni writes every few seconds, and etcd would keep each revision until its quota is full.
  'auto-compaction-retention': '1h', 'snapshot-count': 10_000,
  'logger': 'zap', 'log-level': 'error',
};
liveWith(service, spawn('etcd',
  Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`), { stdio: 'inherit' }));

await persist(service, 'getting a vote', async () => {
  const own = etcdMemberAt(await etcdMembers(config, 'list').catch(() => []), address);
  return own?.isLearner === true ? etcdMembers(config, 'promote', { ID: own.ID }) : own;
});
service.log.info('ready');
