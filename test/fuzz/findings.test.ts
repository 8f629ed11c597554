/** Inputs that once crashed a target or got past a limit. */
import { rmSync } from 'node:fs';
import { afterAll, expect, it, vi } from 'vitest';
import { CodedError } from '../../contracts/failures.ts';
import { beyondLimits } from './beyond-limits.ts';
import { outcomeOf, scratchPath } from './target.ts';
import { targets } from './targets/index.ts';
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
])('%s refuses what it once failed on', async (name, inputs) => {
  const parser = await targets[name]!();
  for (const input of inputs) expect(await outcomeOf(parser, Buffer.from(input))).not.toBe('accepted');
});

it.each([
  'a huge OVF manifest', 'XML of many elements', 'XML of many namespaces',
  'deep workflow input', 'an endless NBD reply',
])('refuses %s', async (name) => {
  const [refusal, provoke] = beyondLimits[name]!;
  await expect(provoke()).rejects.toThrow(refusal);
});

it('reads an OVF with a long text that its patterns partly match', async () => {
  const parser = await targets['ovf']!();
  const text = String(parser.seeds[0]).replace('</Envelope>', `<a name="${run('Config ')}"/>$&`);
  expect([text.length > 1e6, await outcomeOf(parser, Buffer.from(text))]).toEqual([true, 'accepted']);
});

it('takes no accident for a refusal', async () => {
  for (const parse of [(input: Buffer) => input.readUInt32BE(), () => Array.from({ length: 2 ** 32 }),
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
