/** Configuration files as people write them. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, describe, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { readInputFile } from '../../lib/input-file.ts';
import { nativeProgram, scriptPath } from '../../lib/installation.ts';
import { hostConfig, loadConfig } from '../../runners/config.ts';
import { segmentPorts, sharedNetworks } from '../../runners/segments.ts';

const cases = fileURLToPath(new URL('cases', import.meta.url));
const host = (name: string) => loadConfig({ path: join(cases, `host-${name}.json`), schema: hostConfig });
const folder = mkdtempSync(join(tmpdir(), 'novacron-input-'));
afterAll(() => rmSync(folder, { recursive: true }));
function fileOf(content: string | Buffer): string {
  writeFileSync(join(folder, 'file.yaml'), content);
  return join(folder, 'file.yaml');
}
const written = readInputFile(join(cases, 'host-good.json')) as Record<string, unknown>;
const changed = (change: object) =>
  loadConfig({ path: fileOf(stringify({ ...written, ...change })), schema: hostConfig });

describe('a host configuration', () => {
  it.each(['bom', 'comment', 'ledger-string'])('host-%s.json is the good one', (name) => {
    expect(host(name)).toEqual(host('good'));
  });

  it.each([
    ['no-metrics', { metrics: null }],
    ['size', { baselines: { memoryBytesMax: 8 * 2 ** 30 } }],
    ['relative-images', { imageDirectories: [join(cases, 'images')],
      regionalCache: { directory: join(cases, 'cache') } }],
    ['tilde', { stateDir: join(homedir(), 'novacron') }],
  ])('host-%s.json is taken', (name, expected) => expect(host(name)).toMatchObject(expected));

  it('takes a bridge in upper case, and proposes a name for such a segment', () => {
    expect(changed({ vmBridge: 'br-LAN' }).vmBridge).toBe('br-LAN');
    expect(() => host('bridge-upper')).toThrow(/json: segments\.0: found "VLAN_100", .* a-z.* e\.g\. vlan-100$/);
  });

  it('may have numbers in quotes', () => {
    expect(changed({ uidBase: '70000', peer: { address: '198.18.2.14', port: '7410' } }))
      .toMatchObject({ uidBase: 70_000, peer: { port: 7410 } });
  });

  it('may not use one port twice', () => {
    expect(() => host('same-port')).toThrow(/host-same-port\.json: lanes\.port: peer and lanes both use port/);
  });

  it('uses the programs of this installation by default', () => {
    expect(changed({ guardPath: undefined, volumePath: undefined, $schema: 'x', description: 'rack 4' }))
      .toMatchObject({ guardPath: nativeProgram('guard'), volumePath: nativeProgram('volume') });
    expect(changed({ volumePath: null }).volumePath).toBeNull();
  });
});

describe('the networks of a host', () => {
  const [office, dmz] = [{ name: 'office', bridge: 'br0' }, { name: 'dmz', bridge: 'br0', vlan: 20 }];

  it('are a bridge or a VLAN each', () => {
    const config = changed({ segments: [office, dmz, 'old'] });
    expect(segmentPorts(config)).toEqual(
      { office: { bridge: 'br0' }, dmz: { bridge: 'br0', vlan: 20 }, old: { bridge: 'br-vm' } });
    expect(sharedNetworks(config)).toEqual([]);
  });

  it('keep their wiring on vmBridge, with a warning', () => {
    const config = changed({ segments: ['office', 'dmz'] });
    expect(segmentPorts(config)).toEqual({ office: { bridge: 'br-vm' }, dmz: { bridge: 'br-vm' } });
    expect(sharedNetworks(config)).toEqual([expect.stringContaining('office and dmz are one network')]);
  });

  it.each([
    [{ segments: [office, { ...dmz, vlan: 1 }] }, /segments: office and dmz are one network/],
    [{ segments: [office, { ...dmz, name: 'office' }] }, /office is listed twice/],
    [{ segments: [{ ...dmz, vlan: 5000 }] }, /segments\.0\.vlan: found 5000/],
    [{ segments: [{ name: 'dmz' }] }, /segments\.0\.bridge: missing/],
    [{ advertiseAddress: '0.0.0.0' }, /advertiseAddress: found "0.0.0.0"/],
  ])('%j is refused', (change, cause) => expect(() => changed(change)).toThrow(cause));
});

it('a volume server\'s YAML becomes the JSON that its gate reads', () => {
  const [script, out] = [scriptPath('runners/volume/gate-config.ts'), join(folder, 'gate.json')];
  execFileSync(process.execPath, [script, '--out', out, '--config', fileOf(`listen: 127.0.0.1:7500
tls: {certPath: /c, keyPath: /k, caPath: /a}
stateDir: epochs # beside the volumes
volumes: [{name: db-data, vm: db, socket: /run/nbd.sock}]`)]);
  expect(JSON.parse(readFileSync(out, 'utf8'))).toEqual({
    version: 1, listen: { address: '127.0.0.1', port: 7500 }, stateDir: join(folder, 'epochs'),
    tls: { certPath: '/c', keyPath: '/k', caPath: '/a' },
    volumes: [{ name: 'db-data', vm: 'db', socket: '/run/nbd.sock' }] });
}, 30_000);

describe('the reader', () => {
  it.each([
    ['a: 52:54:00:12:34:56\nb: no\nc: 12:34:56\nd: 2026-01-02', { a: '52:54:00:12:34:56', b: 'no', c: '12:34:56', d: '2026-01-02' }],
    ['%YAML 1.1\n---\na: no\nb: 12:34:56', { a: 'no', b: '12:34:56' }],
    ['a: &tls {x: 1}\r\nb:\r\n  <<: *tls\r\n  y: 2\r\n', { a: { x: 1 }, b: { x: 1, y: 2 } }],
    ['/* top */ {"a": "http://x/*y", // why\n"b": [1,],}', { a: 'http://x/*y', b: [1] }],
    ['{a: http://x, b: 1}', { a: 'http://x', b: 1 }],
  ])('reads %j', (text, value) => expect(readInputFile(fileOf(text))).toEqual(value));

  const bomb = Array.from({ length: 9 }, (_, level) =>
    `l${level}: &l${level} [${Array(9).fill(level === 0 ? 'x' : `*l${level - 1}`).join(',')}]`).join('\n');
  it.each<[string, string | Buffer, RegExp]>([
    ['a repeated key', 'a:\n  b: 1\n  b: 2', /line 3: the key "b" appears twice/],
    ['a leading zero', 'a: 1\nuidBase: 0200000', /line 2: a number with a leading zero/],
    ['two documents', 'a: 1\n---\na: 2', /only one document/],
    ['an unknown tag', 'a: !secret x', /line 1: not YAML/], ['an alias bomb', bomb, /alias/],
    ['a cycle', 'a: &a [*a]', /no complete anchor/], ['deep nesting', '{"a":'.repeat(50_000), /more than 100 levels/],
    ['a bomb of empty lists', bomb.replaceAll('x', '[]'), /aliases are expanded: more than 4 MiB/],
    ['a bomb of merges', `a: &a {}\nb: &b {<<: [${'*a,'.repeat(9_600)}]}\nc: {<<: [${'*b,'.repeat(400)}]}`, /through each other/],
    ['a missing comma', '{"a": 1\n"b": 2}', /line 2: not JSON: comma expected/],
    ['a no-break space', 'a:\u00a01\nb: 2', /line 1: .*no-break space/],
    ['a Markdown fence', '```yaml\na: 1\n```', /line 1: .*Markdown fence/],
    ['nothing', '# later\n', /empty/], ['too much', `a: ${'x'.repeat(300_000)}`, /larger than/],
    ['Latin-1', Buffer.from('a: é', 'latin1'), /not encoded as UTF-8/],
    ['UTF-16 without a mark', Buffer.from('a: 1', 'utf16le'), /UTF-16/],
    ['a disk image', Buffer.from('QFI\xfb\0\0\0\x03', 'latin1'), /binary file/],
  ])('refuses %s', (_name, content, cause) => {
    expect(() => readInputFile(fileOf(content))).toThrow(cause);
    expect(() => readInputFile(fileOf(content))).toThrow(/^input\/invalid: .*file\.yaml: /);
  });
});
