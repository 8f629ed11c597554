/** The control worker's steps of a recovery, on a real directory repository. */
import { MockActivityEnvironment } from '@temporalio/testing';
import { expect, it } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import type { VmSurvey } from '../../contracts/recovery/recovery.ts';
import { encryptSecrets } from '../../lib/repository/registry.ts';
import type { PointWriter } from '../../lib/repository/point-writer.ts';
import { recoveryActivities } from '../../runners/control/recovery-activities.ts';
import {
  accepted, commitWrite, described, directoryRepository, main, noise, openWriter,
} from './fixtures.ts';

const policy = {
  repository: 'named-otherwise-there', id: 'db', branch: 'main', rpoMs: 2_000, fencing: 'witness',
  group: null as string | null, applicationConsistentEveryMs: null,
};

/** A site that has only the repository, and a host elsewhere that has stored one point. */
async function site(protection = policy) {
  const { repository, access: { url, ...secrets } } = await directoryRepository();
  const entry = { name: 'offsite', url, secrets: encryptSecrets(secrets, null) };
  const ledger = { readVm: async () => null, listRepositories: async () => [entry] } as unknown as Ledger;
  const steps = recoveryActivities({ ledger, payloadKeysPath: null });
  const run = <T>(step: () => Promise<T>): Promise<T> => new MockActivityEnvironment().run(step);
  const writer = await openWriter(repository, { details: { host: 'h1', protection } });
  const point = await commitWrite(writer, 0, noise(1, 4096));
  return {
    repository, writer, point,
    survey: () => run(() => steps.surveyRecovery({ repository: 'offsite', vm: vmName('db'), point: 'latest' })),
    seal: (survey: VmSurvey, tag: string) => run(() => steps.sealBranch(
      { survey, tag, target: `host-${tag}`, evidence: { kind: 'witness', statement: null } })),
  };
}

it('lets one of two recoveries win, again on its retry, and shuts the old host out', async () => {
  const { survey, seal, writer, point } = await site();
  const seen = await survey();
  expect(seen).toMatchObject({ state: 'active', writer: 'h1', isNewest: true, local: null,
    point: { source: { sequence: point.sequence } }, protection: { repository: 'offsite', fencing: 'witness' } });
  const ends = await Promise.allSettled([seal(seen, 'a'), seal(seen, 'b')]);
  expect(ends.filter(({ status }) => status === 'rejected')).toMatchObject([{ reason: { type: 'recovery/claimed' } }]);
  const winner = ends[0].status === 'fulfilled' ? 'a' : 'b';
  const claim = await seal(seen, winner);
  expect(await writer.heartbeat()).toMatchObject({ outcome: 'sealed' });
  expect(await survey()).toMatchObject({ state: 'claimed', writer: `host-${winner}`,
    protection: { branch: claim.protection.branch, fencing: 'witness' } });
});

it('seals nothing if the old host has written since the survey', async () => {
  const { survey, seal, writer } = await site();
  const seen = await survey();
  await writer.heartbeat();
  await expect(seal(seen, 'a')).rejects.toMatchObject({ type: 'recovery/alive' });
  expect(await writer.heartbeat()).toMatchObject({ outcome: 'accepted' });
});

it('takes over a recovery that stopped right after its seal', async () => {
  const { repository, survey, seal, point } = await site();
  const parent = { ...main, sequence: point.sequence };
  await repository.seal({ ...main, seal: {
    successor: 'left', epoch: 2, details: { parent, host: 'h9', protection: policy, claimed: true } } });
  const seen = await survey();
  expect(seen).toMatchObject({ state: 'claimed', writer: 'h9', point: { takenAtMs: point.capturedAtMs } });
  expect(await seal(seen, 'a')).toMatchObject({ epoch: 3 });
});

it('counts a release only while it is the last word of the branch', async () => {
  const { repository, survey } = await site();
  await openWriter(repository, { details: { host: 'h1', protection: policy, released: true } });
  expect((await survey()).state).toBe('released');
  await openWriter(repository, { details: { host: 'h1', protection: policy } });
  expect((await survey()).state).toBe('active');
});

it('recovers a group\'s member to the newest set that every member has', async () => {
  const { repository, survey, writer } = await site({ ...policy, group: 'shop' });
  const web = await openWriter(repository, { vm: 'web' });
  await commitWrite(web, 0, noise(2, 4096));
  const inSet = async (member: PointWriter, id: string) =>
    accepted(await member.commit(described({ group: { id, members: ['db', 'web'] } }))).point;
  const [complete] = [await inSet(writer, 'one'), await inSet(web, 'one'), await inSet(writer, 'two')];
  expect(await survey()).toMatchObject({ isNewest: false, point: { source: { sequence: complete.sequence } } });
});

it('recovers a stopped member to its closing point once the group has a set without it', async () => {
  const { repository, survey, writer } = await site({ ...policy, group: 'shop' });
  const web = await openWriter(repository, { vm: 'web' });
  await commitWrite(web, 0, noise(2, 4096));
  const both = described({ group: { id: 'one', members: ['db', 'web'] } });
  await Promise.all([writer.commit(both), web.commit(both)]);
  await writer.commit(described({ consistency: 'stopped' }));
  expect(await survey()).toMatchObject({ isNewest: false });
  await web.commit(described({ group: { id: 'two', members: ['web'] } }));
  expect(await survey()).toMatchObject({ isNewest: true });
});
