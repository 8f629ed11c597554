import { expect, it } from 'vitest';
import { edgeFeature } from '../../contracts/edge/host.ts';
import type { HostView, VmEntry } from '../../contracts/ownership.ts';
import { repositoryCheckFeature } from '../../contracts/recovery/repository-check.ts';
import { reasonToSkip } from './repository-users.ts';

it('asks no host that is offline, too old, or an edge host that does not know the repository', () => {
  const entries = [{ owner: 'shop', protection: { repository: 'offsite' } }] as VmEntry[];
  const reasonFor = (name: string, features: string[], silentForMs = 0) =>
    reasonToSkip({ facts: { name, features }, silentForMs } as HostView, entries, 'offsite');
  const [core, edge] = [[repositoryCheckFeature], [repositoryCheckFeature, edgeFeature]];
  expect([reasonFor('h1', core), reasonFor('shop', edge), reasonFor('h2', core, 600_000), reasonFor('h3', []),
    reasonFor('kiosk', edge)]).toEqual([
    null, null, 'it is offline', 'its runner is too old', 'it is an edge host with no VM protected there']);
});
