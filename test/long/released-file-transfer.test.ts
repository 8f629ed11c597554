/** Images and boot files travel between this build and the code of release 0.2.0, both ways. */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import type { HostName } from '../../contracts/identity.ts';
import type { RunningVm } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import type { HostContext } from '../../runners/host/host-context.ts';
import * as images from '../../runners/host/images/image-transfer.ts';
import * as bootFiles from '../../runners/host/incoming/boot-file-transfer.ts';
import { servePeerLinks } from '../../runners/host/migration/peer-link.ts';
import { installRelease } from '../support/earlier-build.ts';
import { asHost, hostA, hostB, servedLedger, silent, vm } from '../support/ledger-fixtures.ts';

const served = await servedLedger([asHost(hostA), asHost(hostB)]);
afterAll(() => served.close());
const load = createRequire(`${await installRelease(join(served.dir, 'release'))}/runners/host/`);
const current = { ...images, ...bootFiles, servePeerLinks };
const released = {
  ...load('./images/image-transfer.ts'), ...load('./incoming/boot-file-transfer.ts'), ...load('./migration/peer-link.ts'),
} as typeof current;
const content = Buffer.concat([randomBytes(mib + 1), Buffer.alloc(mib)]);

it.each([
  ['0.2.0 to this build', released, current], ['this build to 0.2.0', current, released],
  ['this build to itself', current, current],
])('sends files from %s', async (_, source, target) => {
  const dir = mkdtempSync(join(served.dir, 'files-'));
  const kernel = join(dir, 'kernel');
  const image = join(dir, 'image.raw');
  writeFileSync(kernel, content);
  const entry = { vm, phase: 'preparing', target: hostB, spec: { boot: { kind: 'kernel' } } };
  const facts = { name: hostA, migrationAddress: '127.0.0.1', peerPort: 0 };
  let sourceInode = 0;
  // Both hosts use one path, so the source's image appears only when the target has missed it.
  const has = (): boolean => {
    if (!existsSync(image)) writeFileSync(image, content);
    sourceInode = statSync(image).ino;
    return true;
  };
  const contextOf = (name: HostName) => ({
    ledger: { readVm: async () => entry, listHosts: async () => [{ facts }] }, imageOffers: { has },
    hypervisor: { paths: () => ({ kernel }) }, revoked: served.revoked, log: silent,
    config: { name, tls: served.files(asHost(name)), imageDirectories: [dir], stateDir: served.dir },
  }) as unknown as HostContext;
  const peers = await source.servePeerLinks({
    address: '127.0.0.1', port: 0, log: silent, greet: () => ({ code: 'link/lost', detail: '' }),
    tls: { material: served.files(asHost(hostA)), revoked: served.revoked },
    sides: [source.imageServer(contextOf(hostA)), source.bootFileServer(contextOf(hostA))],
  });
  onTestFinished(peers.close);
  facts.peerPort = peers.port;

  await target.fetchImages(contextOf(hostB), { vm, imageSources: { [image]: hostA }, signal: new AbortController().signal });
  expect(statSync(image).ino).not.toBe(sourceInode);
  expect(readFileSync(image).equals(content)).toBe(true);

  const fetch = target.bootFileFetcher(contextOf(hostB), { name: vm, host: hostA } as RunningVm);
  const wanted = { name: 'kernel' } as Parameters<typeof fetch>[0];
  await fetch(wanted, join(dir, 'fetched'));
  expect(readFileSync(join(dir, 'fetched')).equals(content)).toBe(true);
  entry.phase = 'owned';
  await expect(fetch(wanted, join(dir, 'refused'))).rejects.toMatchObject({ code: 'preflight/boot-file' });
});
