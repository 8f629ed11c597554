/** Inputs that once crashed a target or got past a limit. */
import { rmSync } from 'node:fs';
import { zstdCompressSync } from 'node:zlib';
import { afterAll, expect, it, vi } from 'vitest';
import { CodedError } from '../../contracts/failures.ts';
import { receiveBootFiles } from '../../runners/hypervisor/boot-files.ts';
import { beyondLimits } from './beyond-limits.ts';
import { outcomeOf, scratchPath } from './target.ts';
import { targets } from './targets/index.ts';
import { fileAnswer, fileFetchers } from './targets/transfers.ts';
import { requireLinear } from './variants.ts';

afterAll(() => rmSync(scratchPath(''), { recursive: true }));

/** Quadratic time is minutes at this length. */
const run = (piece: string): string => piece.repeat(500_000);

it.each([
  ['offline-link', ['\0', '{', '{}']],
  ['spec-file', ['{"name":"a","memory":"1G","disks":{"length":{}}}']],
  ['options', [`time ${run('T')}`, `windows ${run('-')}`, `repository a://${run('/')}a`]],
  ['proxmox', [`${run('\n')}a`, `cores: 1${run(' ')}a`, `cores:${run(' ')}a\u2028a`]],
  ['ovf', [`<Envelope><Section type="${run('a')}"/></Envelope>`, `<a></${run('b')}>`]],
  ['trace-csv', [`a${' '.repeat(99_000)}a\n0 ${'1'.repeat(99_000)}a\n`.repeat(5)]],
  ['gcp-export', ['\0', '\0'.repeat(8), '[', '[null]', '[[0,0,-23,""]]', '[[0,0,11,""]]', '[[0,1,10,""]]']],
  ['gcp-manifest', ['stored [', 'stored a', 'manifest {}', 'manifest [[0]]', 'page ["manifests/w-1"]', 'page ["pieces/w/1e99.0"]']],
  ['virsh-jobs', ['monitor {', 'monitor null', 'monitor {"error":null}', 'monitor {"return":1}']],
  ['short-texts', ['volumeGate ok', 'volumeGate ok a']],
])('%s refuses what it once failed on', async (name, inputs) => {
  const parser = await targets[name]!();
  for (const input of inputs) expect(await outcomeOf(parser, Buffer.from(input))).not.toBe('accepted');
});

it.each(['guest-folder', 'ova', 'cluster-backup'])('%s answers whatever size a tar header names', async (name) => {
  const parser = await targets[name]!();
  const seed = parser.seeds.at(-1) as Buffer;
  const headers = [...seed.toString('latin1').matchAll(/ustar/g)].map(({ index }) => index - 257);
  const files = headers.filter((at) => seed.toString('latin1', at + 156, at + 157) === '0');
  expect(files).not.toEqual([]);
  const outcomeWith = (at: number, size: string) => {
    const input = Buffer.from(seed);
    input.write(size.padEnd(12, '0'), at + 124, 'latin1');
    return outcomeOf(parser, input);
  };
  for (const at of headers) {
    // No number in base 256, a negative one, a huge one, and no octal number.
    for (const size of ['\x99', '\xff', '\x80\x7f', 'x']) {
      const outcome = await outcomeWith(at, size);
      if (files.includes(at)) expect(outcome, `${size} at ${at}`).not.toBe('accepted');
    }
  }
  expect(await outcomeWith(files[0]!, '\x99')).toContain('has an invalid size');
});

it.each([
  'a huge OVF manifest', 'XML of many elements', 'XML of many namespaces',
  'deep workflow input', 'an endless NBD reply', 'a call to Temporal of many fields',
  'an image that expands', 'a long boot file', 'a huge store of UEFI variables',
])('refuses %s', async (name) => {
  const [refusal, provoke] = beyondLimits[name]!;
  await expect(provoke()).rejects.toThrow(refusal);
});

it.each(Object.entries({
  'a broken escape': Buffer.from('HTTP/1.1 503 %\r\n\r\n'),
  'another protocol': Buffer.from('HTTP/1.1 101 a\r\nconnection: upgrade\r\nupgrade: a\r\n\r\n'),
  'data that is not compressed': fileAnswer(Buffer.from('data')),
  'a long version': fileAnswer(zstdCompressSync('data'), { etag: '1'.repeat(300) }),
  'no allocated size': fileAnswer(zstdCompressSync('data'), { 'allocated-bytes': 'a' }),
}))('refuses an image from a host that answers with %s', async (_, answer) => {
  await expect((await fileFetchers()).image(answer)).rejects.toMatchObject({ code: 'link/lost' });
});

it("does not let a source name another of the VM's files as a boot file", async () => {
  const running = { boot: { kind: 'disk', firmware: 'uefi' }, bootFiles: [{ name: 'guardFile' }] };
  await expect(receiveBootFiles({} as never, running as never, {} as never)).rejects.toThrow('unknown boot file');
});

it('reads an OVF with a long text that its patterns partly match', async () => {
  const parser = await targets['ovf']!();
  const text = String(parser.seeds[0]).replace('</Envelope>', `<a name="${run('Config ')}"/>$&`);
  expect([text.length > 1e6, await outcomeOf(parser, Buffer.from(text))]).toEqual([true, 'accepted']);
});

it('reads output of virsh that its patterns partly match', async () => {
  const parser = await targets['virsh']!();
  for (const input of [
    `domstate ${run(' (')}`, `domstats block.0.name=sda\nblock.0.capacity=1${run('\n')}`, `domjobinfo Operation:${run(' ')}`,
    `dominfo ${run('\r')}`, `checkpoint <disk name=${run("'")}`,
  ]) expect(await outcomeOf(parser, Buffer.from(input))).toBe('accepted');
});

it('refuses a drill report with an infinite number in place of a signed null', async () => {
  const parser = await targets['drill-report']!();
  const forged = String(parser.seeds[1]).replace(/: ?null/, ':1e999');
  expect(await outcomeOf(parser, Buffer.from(forged))).toBe('it was changed after it was signed');
});

it('takes no accident for a refusal', async () => {
  for (const parse of [(input: Buffer) => input.readUInt32BE(), () => Array.from({ length: 2 ** 32 }),
    () => Promise.reject(new CodedError('input/invalid', '', new Error('', { cause: new TypeError() }))),
    () => Promise.reject(new CodedError('internal', ''))]) {
    await expect(outcomeOf({ seeds: [], parse, refusal: RangeError }, Buffer.of())).rejects.toThrow();
  }
});

it('tells quadratic time from slow linear time', async () => {
  let user = 0;
  using _ = vi.spyOn(process, 'threadCpuUsage').mockImplementation(() => ({ user, system: 0 }));
  const judge = (power: number) =>
    requireLinear(async ({ length }) => { user = 100 * length ** power; }, (bytes) => Buffer.alloc(bytes));
  await judge(1);
  await expect(judge(2)).rejects.toThrow('not linear');
});
