/** Images travel from a core host's peer port to another host, through a link that breaks. */
import { randomBytes } from 'node:crypto';
import {
  appendFileSync, existsSync, linkSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync,
} from 'node:fs';
import { connect, createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import type { VmEntry } from '../../contracts/ownership.ts';
import { mib } from '../../contracts/units.ts';
import type { HostContext } from '../../runners/host/host-context.ts';
import { noteUpload } from '../../runners/host/images/fetched-images.ts';
import { ImageOffers } from '../../runners/host/images/image-offers.ts';
import { fetchImages, imageServer, pendingImages, tidyImages } from '../../runners/host/images/image-transfer.ts';
import { servePeerLinks } from '../../runners/host/migration/peer-link.ts';
import {
  asHost, control, facts, hostA, hostB, hostKey, joinHost, must, servedLedger, silent, spec, vm,
} from '../support/ledger-fixtures.ts';

/** Both hosts use one path, so the core host's reads are led to a folder of its own. */
vi.mock('../../runners/hypervisor/disk/source-image.ts', async (original) => {
  const real = await original<typeof import('../../runners/hypervisor/disk/source-image.ts')>();
  const withSource: typeof real.withSource = (source, directories, use) => real.withSource(
    { ...source, sourcePath: source.sourcePath.replace('/images/', '/images/core/') }, directories, use);
  return { ...real, withSource };
});

const served = await servedLedger([control, asHost(hostA), asHost(hostB)]);
const images = join(served.dir, 'images');
const path = join(images, 'disk.raw');
const content = Buffer.concat([randomBytes(12 * mib), Buffer.alloc(20 * mib)]);
const imageOffers = new ImageOffers([images]);
const contextOf = (name: typeof hostA) => ({
  ledger: served.as(asHost(name)), revoked: served.revoked, log: silent, imageOffers,
  config: { name, tls: served.files(asHost(name)), imageDirectories: [images], stateDir: served.dir, fetchedImageDays: 30 },
  hypervisor: { list: async () => [] },
}) as unknown as HostContext;
const peers = await servePeerLinks({
  address: '127.0.0.1', port: 0, log: silent, tunnelSocket: null,
  tls: { material: served.files(asHost(hostB)), revoked: served.revoked },
  greet: () => ({ code: 'link/lost', detail: '' }), sides: [imageServer(contextOf(hostB))],
});
let [carriedBytes, breakAfterBytes] = [0, Infinity];
const link = createServer((near) => {
  const far = connect(peers.port, '127.0.0.1');
  for (const side of [near, far]) side.on('error', () => undefined).on('close', () => near.destroy() && far.destroy());
  near.pipe(far).on('data', (chunk: Buffer) => {
    carriedBytes += chunk.length;
    if (carriedBytes > breakAfterBytes) far.destroy();
  }).pipe(near);
}).listen(0, '127.0.0.1');
let entry: VmEntry;
const fetch = (of = entry) => fetchImages(
  contextOf(hostA), { vm, imageSources: pendingImages(of), signal: new AbortController().signal });

beforeAll(async () => {
  mkdirSync(join(images, 'core'), { recursive: true });
  for (const name of ['disk.raw', 'other.raw']) writeFileSync(join(images, 'core', name), content);
  entry = await must(served.as(control).propose([
    joinHost(hostA), { kind: 'join-host', publicKeyPem: hostKey(hostB).publicKeyPem, facts: {
      ...facts(hostB), migrationAddress: '127.0.0.1', peerPort: (link.address() as AddressInfo).port } },
    { kind: 'create', vm, host: hostA, spec: spec({
      boot: { kind: 'disk', firmware: 'bios', cloudInitUserData: null },
      disks: [{ name: 'root', format: 'raw', sizeBytes: 32 * mib, sourceImage: path, volume: 'local' }] }) },
    { kind: 'defer', vm, host: hostA, command: 'create', desired: 'stopped', imageHost: hostB },
  ])) as VmEntry;
});
afterAll(async () => {
  link.close();
  await peers.close();
  await served.close();
});

it('resumes after a broken link, keeps holes, and fetches nothing twice', async () => {
  breakAfterBytes = 11.9 * mib;
  await expect(fetch()).rejects.toMatchObject({ code: expect.stringMatching(/link\/lost|ECONNRESET/) });
  expect(readdirSync(images)).not.toContain('disk.raw');
  [carriedBytes, breakAfterBytes] = [0, Infinity];
  await fetch();
  expect(readFileSync(path).equals(content)).toBe(true);
  expect(carriedBytes).toBeLessThan(5 * mib);
  expect(statSync(path).blocks * 512).toBeLessThan(13 * mib);
  expect(readdirSync(images).toSorted()).toEqual(['core', 'disk.raw']);
  carriedBytes = 0;
  await fetch();
  expect(carriedBytes).toBe(0);
}, 60_000);

it('serves no image that the pending VM does not name', async () => {
  const disks = entry.spec.disks.map((disk) => ({ ...disk, sourceImage: join(images, 'other.raw') }));
  await expect(fetch({ ...entry, spec: { ...entry.spec, disks } }))
    .rejects.toMatchObject({ code: 'vm/image-refused', detail: expect.stringContaining('no pending VM') });
  rmSync(path);
  await must(served.as(asHost(hostA)).propose([{ kind: 'applied', vm, index: entry.pending?.index ?? 0 }]));
  await expect(fetch()).rejects.toMatchObject({ code: 'vm/image-refused' });
});

it('serves an offered image to that host only, with progress, until it is cancelled', async () => {
  const { offerImages, missingImages } = imageOffers.activities();
  const own = join(images, 'core', 'other.raw');
  expect(await missingImages({ paths: [path, own, '/elsewhere/disk.raw'] })).toEqual([path]);
  // The offer inspects the path itself, which the redirection does not reach.
  const offer = async (to: typeof hostA) => {
    writeFileSync(path, content);
    expect(await offerImages({ paths: [path, join(images, 'none.raw'), '/etc/passwd'], to })).toEqual([path]);
    rmSync(path);
  };
  const wanted = { vm, imageSources: { [path]: hostB }, signal: new AbortController().signal };
  await offer(hostB);
  await expect(fetchImages(contextOf(hostA), wanted)).rejects.toMatchObject({ code: 'vm/image-refused' });
  await offer(hostA);
  const cancel = new AbortController();
  await expect(fetchImages(contextOf(hostA), { ...wanted, signal: cancel.signal,
    onProgress: () => cancel.abort(new Error('deleted')) })).rejects.toThrow('deleted');
  expect(readdirSync(images)).not.toContain('disk.raw');
  const parts: number[] = [];
  await fetchImages(contextOf(hostA), { ...wanted, onProgress: (_, part) => parts.push(part) });
  expect(parts.at(-1)).toBe(1);
  expect(readFileSync(path).equals(content)).toBe(true);
}, 60_000);

it('removes a fetched image only if it is old, unused, unchanged and still at its origin', async () => {
  const [small, origin, own] = ['small.raw', 'core/small.raw', 'mine.qcow2'].map((name) => join(images, name)) as [string, string, string];
  writeFileSync(origin, 'x'.repeat(512));
  const fetchSmall = async (): Promise<void> => {
    writeFileSync(small, content.subarray(0, 512));
    await imageOffers.activities().offerImages({ paths: [small], to: hostA });
    rmSync(small);
    await fetchImages(contextOf(hostA), { vm, imageSources: { [small]: hostB }, signal: new AbortController().signal });
  };
  const isKeptAfter = async (days: number): Promise<boolean> => {
    await tidyImages(contextOf(hostA), Date.now() + days * 86_400_000);
    return existsSync(small);
  };
  await fetchSmall();
  expect(await isKeptAfter(29)).toBe(true);
  for (const depend of [() => writeFileSync(own, 'QFI backed by small.raw'), () => symlinkSync(small, own)]) {
    depend();
    expect(await isKeptAfter(31)).toBe(true);
    rmSync(own);
  }
  expect(await isKeptAfter(31)).toBe(false);
  expect([existsSync(path), existsSync(origin)], 'a VM names one, and the other was not fetched').toEqual([true, true]);
  for (const change of [() => appendFileSync(small, 'mine'), () => linkSync(small, own), () => appendFileSync(origin, 'newer')]) {
    await fetchSmall();
    change();
    expect(await isKeptAfter(31)).toBe(true);
  }
}, 60_000);

it('removes the file of an abandoned upload within a day', async () => {
  const partial = join(images, '.upload');
  await noteUpload(contextOf(hostA).config, partial);
  writeFileSync(partial, 'half');
  await tidyImages(contextOf(hostA), Date.now() + 3_600_000);
  expect(existsSync(partial)).toBe(true);
  await tidyImages(contextOf(hostA), Date.now() + 86_400_000);
  expect(existsSync(partial)).toBe(false);
});
