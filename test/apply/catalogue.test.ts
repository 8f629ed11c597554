import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { readFiles } from '../../cli/commands/apply/files.ts';
import { parseDocuments } from '../../client/apply/documents.ts';
import { documentsOf } from '../../client/catalogue/entry.ts';
import { checksumOf, entriesAt, entriesOf } from '../../client/catalogue/read.ts';
import { installationRoot } from '../../lib/installation.ts';

const pages: Record<string, string> = {};
const server = createServer(({ url = '' }, response) => {
  const page = pages[url.split('?')[0]!];
  if (page?.startsWith('-> ')) response.writeHead(302, { location: page.slice(3) }).end();
  else response.writeHead(page === undefined ? 404 : 200).end(page);
}).listen(0, '127.0.0.1');
await once(server, 'listening');
afterAll(() => void server.close());
const at = (path: string) => new URL(path, `http://127.0.0.1:${(server.address() as AddressInfo).port}`);
const sum = 'ab'.repeat(32);
const file = (fields: string, path = 'a.yaml') => ({ path, text: `templates: {shop: {memory: 1G, ${fields}}}` });

it('makes valid documents of the built-in entries and of the example in the guide', async () => {
  const [, text = ''] = /```yaml\n([^`]+)/.exec(readFileSync(join(installationRoot, 'docs/guides/catalogue.md'), 'utf8'))!;
  const entries = entriesOf([...readFiles(['examples/catalogue'], installationRoot), { path: 'guide', text }]);
  const { documents, problems } = await parseDocuments(entries.map((one) => ({ path: one.name, text: JSON.stringify(documentsOf(one, sum, one.name)) })));
  expect([documents.length, problems]).toEqual([8, []]);
});

it.each([['sha256', '--text'], ['sha256', '--binary'], ['sha512', '--text'], ['sha256', '--tag'], ['sha512', '--tag']])('finds a checksum in the output of %ssum %s', async (kind, ...flags) => {
  const list = execFileSync(`${kind}sum`, [...flags, 'docs/README.md', './README.md', 'LICENSE'], { cwd: installationRoot, encoding: 'utf8' });
  Object.assign(pages, {
    '/c/all.yaml': `\ufeff${file('url: README.md, checksumList: SUMS').text}\r\n`,
    '/c/SUMS': '-> /mirror', '/mirror': `# README.md: 5 bytes\n${list}`.replaceAll('\n', '\r\n'),
  });
  const [entry] = await entriesAt(at('/c/all.yaml'));
  expect([entry!.url, await checksumOf(entry!)]).toEqual([at('/c/README.md').href, hash(kind, readFileSync(join(installationRoot, 'README.md')))]);
  await expect(checksumOf({ ...entry!, url: at('/ME.md').href })).rejects.toThrow('has no SHA-256 or SHA-512 of ME.md');
});

it.each([
  ['url: "https://example.net/a"', /a.yaml.*templates.shop.checksum: write either/],
  [`url: "file:///etc/shadow", checksum: ${sum}`, /a.yaml: templates.shop.url/],
  [`url: a.qcow2, checksum: ${sum}`, /a.yaml: templates.shop.url/],
  [`url: "https://example.net/a", checksum: ${sum}, disks: [{sourceImage: /a}]`, /disks/],
])('refuses the entry %s', (fields, message) => {
  expect(() => entriesOf([file(fields)])).toThrow(message);
});

it('refuses a name that two files have', () => {
  const fields = `url: "https://example.net/a", checksum: ${sum}`;
  expect(() => entriesOf([file(fields), file(fields, 'b.yaml')])).toThrow('b.yaml: templates.shop is also in a.yaml');
});

it('says why a URL gives no catalogue, without its token', async () => {
  Object.assign(pages, {
    '/page': '<!DOCTYPE html>', '/large': '#'.repeat(300_000), '/loop': '-> /loop',
    // This server again, by a spelling that counts as another machine.
    '/plain': `-> http://[::ffff:127.0.0.1]:${at('/').port}/page`,
  });
  const reasons = { page: 'this is a web page', large: 'larger than', loop: 'too many redirects', plain: 'its redirect is not https', none: 'HTTP status 404' };
  for (const [path, reason] of Object.entries(reasons)) await expect(entriesAt(at(`/${path}?token=x`))).rejects.toThrow(`/${path}: ${reason}`);
});
