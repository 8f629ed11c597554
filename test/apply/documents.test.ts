/** Files as people write them, and as nobody should. */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { readFiles } from '../../cli/commands/apply/files.ts';
import { parseDocuments } from '../../client/apply/documents.ts';
import { scratch } from '../repository/fixtures.ts';

const parse = (text: string) => parseDocuments([{ path: 'a.yaml', text }]);
const vm = (name: string): string => `kind: VM\nname: ${name}\nmemory: 2GiB\nimage: a.qcow2\n`;
const two = `${vm('a')}---\n${vm('b')}`;
const json = (name: string): string => JSON.stringify({ kind: 'VM', name, memory: 2 ** 31, image: 'a.qcow2' });

it.each(Object.entries({
  'a byte order mark and Windows line ends': `\ufeff${two.replaceAll('\n', '\r\n')}`,
  'joined files': `\ufeff${vm('a')}\ufeff---\n${vm('b')}`,
  'comments and empty documents': `%YAML 1.1\n---\n# none\n--- # first\n${two}...\n---\n`,
  'a list with an anchor': '- &a {kind: VM, name: a, memory: 2G, image: a.qcow2}\n- <<: *a\n  name: b\n',
  'JSON with a comment': `[\n// two\n${json('a')},\n${json('b')},\n]`,
  'JSON between separators': `${json('a')}\n---\n${json('b')}`,
}))('reads %s', async (_, text) => {
  expect(await parse(text)).toMatchObject(
    { problems: [], documents: ['a', 'b'].map((name) => ({ name, value: { memory: 2 ** 31 } })) });
});

const bomb = (use: (alias: string) => string): string =>
  `a0: &a0 {x: y}\n${Array.from({ length: 40 }, (_, at) => `a${at + 1}: &a${at + 1} ${use(`*a${at}`)}`).join('\n')}`;

it.each([
  [/^12: nics.0.mtu: found 1,/, `${two}nics:\n  - segment: lab\n    mtu: 1\n`],
  [/^10: unknown field memroy/, `${two}memroy: 1G\n`],
  [/^12: protection.rpo: found "soon"/, `${two}protection:\n  to: x\n  rpo: soon\n`],
  [/^10: the key "memory" appears twice/, `${two}memory: 1G\n`],
  [/^11: name: VM a is also defined at a.yaml:1/, `${two}---\n${vm('a')}`],
  [/^2: kind: found "Vm", expected .*"VM"/, 'name: a\nkind: Vm'],
  [/^1: found "text", expected a document/, 'text'],
  [/^3: allow.0: found "all"/, '{"kind": "RuleSet",\n"name": "a",\n"allow": ["all"]}'],
  [/^4: cron: .*five fields/, 'kind: Schedule\nname: a\naction: check\ncron: daily'],
  [/^4: ttl: .*whole seconds/, 'kind: DnsZone\nname: example.net\nhook: a\nttl: 2d'],
  [/^4: secretKey: (?!.*hunter2)/, 'kind: DnsZone\nname: example.net\nserver: ns\nsecretKey: hunter2'],
  [/^3: url: (?!.*hunter2)/, 'kind: Image\nname: a\nurl: https://ann:hunter2@example.net/a'],
  [/^2: boot.commandLine: (?!.*hunter2)/, 'kind: VM\nboot: {kernel: /k, commandLine: "password=hunter2\\n"}\nname: a\nmemory: 1G'],
  [/^5: forEachHost: it makes many VMs/, `${vm('a')}forEachHost: a=b\nhost: h1`],
  [/^7: .*anchors end at ---/, `${vm('a')}labels: &l {}\n---\nlabels: *l`],
  [/^1: .*no complete anchor/, 'a: &a [*a]'],
  [/^1: too large once/, bomb((alias) => `[${alias}, ${alias}]`)],
  [/^1: too large once/, bomb((alias) => `{<<: [${alias}, ${alias}]}`)],
  [/^1: nested more than 100 levels/, '['.repeat(20_000)],
  [/^1: more than 1 MiB without/, '#'.repeat(2 << 20)],
  [/^1: the files have more than 16 MiB/, '#'.repeat(17 << 20)],
])('refuses with %s', async (pattern, text) => {
  expect((await parse(text)).problems.map(({ line, message }) => `${line}: ${message}`)[0]).toMatch(pattern);
});

it('reads each file of a folder once, and fails where it cannot', () => {
  const folder = scratch();
  for (const name of ['vms', '.github']) mkdirSync(join(folder, name));
  for (const name of ['a.YML', 'README.md', 'vms/店.json', '.github/ci.yaml']) writeFileSync(join(folder, name), '');
  symlinkSync(folder, join(folder, 'vms/loop'));
  expect(readFiles(['.', 'a.YML'], folder).map(({ path }) => path)).toEqual(['a.YML', 'vms/店.json']);
  mkdirSync(join(folder, 'submodule'));
  expect(readFiles(['.'], folder)).toContainEqual({ path: 'submodule', text: '' });
  symlinkSync('unmounted', join(folder, 'more'));
  expect(() => readFiles(['.'], folder)).toThrow(/more: cannot be read/);
});
