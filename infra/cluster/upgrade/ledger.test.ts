import { expect, it } from 'vitest';
import type { LedgerGroupView, LedgerMemberView } from '../../../contracts/ledger-group.ts';
import type { HostFacts } from '../../../contracts/runner.ts';
import { versionFeature } from '../../../contracts/status/runner-version.ts';
import { version } from '../../../lib/installation.ts';
import { requireMajorityWithout, unconfirmedMembers } from './ledger.ts';

const groupOf = (...members: Partial<LedgerMemberView>[]): LedgerGroupView => ({
  wanted: null,
  members: members.map((one, at) => ({
    id: at + 1, name: `m${at + 1}`, address: `198.18.0.${at + 1}`, role: 'voter', decides: at === 0,
    behind: 0, silentForMs: 0, ...one })),
});
const silent = { silentForMs: 9_000 };

it('restarts no member that the majority needs', () => {
  expect(() => requireMajorityWithout(groupOf({}, {}, silent), 1)).toThrow('Bring back m3 first');
  expect(() => requireMajorityWithout(groupOf({}, { behind: 5_000 }, {}), 3)).toThrow('Bring back m2');
  expect(() => requireMajorityWithout(groupOf({}, {}, silent, { role: 'learner' }), 2)).toThrow('m3');
});

it.each([
  ['of a healthy group', groupOf({}, {}, {})],
  ['that is away itself', groupOf({}, silent, {})],
  ['of five, with one away', groupOf({}, {}, {}, {}, silent)],
  ['of two, which can never spare one', groupOf({}, {})],
  ['without a vote', groupOf({}, { role: 'learner' }, {}, silent)],
])('restarts a member %s', (_, group) => {
  expect(() => requireMajorityWithout(group, 2)).not.toThrow();
});

it('trusts only the members on hosts that run this version', () => {
  const host = (at: number, ...features: string[]) =>
    ({ facts: { migrationAddress: `198.18.0.${at}`, features } as HostFacts });
  const hosts = [host(2, versionFeature(version)), host(3), host(4, versionFeature('0.2.9'))];
  expect(unconfirmedMembers(groupOf({}, {}, {}, {}, {}, { role: 'outside' }), 1, hosts).map(({ name }) => name))
    .toEqual(['m3', 'm4', 'm5']);
});
