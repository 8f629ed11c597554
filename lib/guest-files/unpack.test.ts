import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { pack, type Header } from 'tar-stream';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { CodedError } from '../../contracts/failures.ts';
import { Meter, withNewOutput } from './output.ts';
import { unpackFolder } from './unpack.ts';

type Headers = Partial<Header> & Pick<Header, 'name'>;

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'novacron-unpack-'));
  writeFileSync(join(folder, 'own'), 'own');
});
afterEach(() => rmSync(folder, { recursive: true }));

async function* archiveOf(headers: readonly Headers[], length = Infinity, end = (): void => undefined) {
  const archive = pack();
  archive.entry({ name: './', type: 'directory', mode: 0o3777 });
  for (const header of headers) archive.entry(header, header.type === undefined ? 'guest' : '');
  archive.finalize();
  yield (await buffer(archive as AsyncIterable<Buffer>)).subarray(0, length);
  end();
}
const unpack = (archive: AsyncIterable<Buffer>, name = 'copy') => withNewOutput(join(folder, name),
  (staged) => unpackFolder(archive, staged, new Meter(folder, () => undefined)));
const up: Headers = { name: './up', type: 'symlink', linkname: '../..' };

it('creates no devices or set-ID files, and keeps the copy private', async () => {
  expect(await unpack(archiveOf([{ name: './a', mode: 0o6777 }, { name: './b', type: 'block-device' }, up])))
    .toMatchObject({ specialCount: 1, missingCount: 0 });
  expect(readdirSync(join(folder, 'copy'))).toEqual(['a', 'up']);
  expect(['copy', 'copy/a'].map((name) => statSync(join(folder, name)).mode & 0o7777)).toEqual([0o700, 0o755]);
});

it.each<[string, Headers[]]>([
  ['..', [{ name: './../../new' }]],
  ['characters whose low bytes spell ..', [{ name: './\u012e\u012e\u012f\u012e\u012e\u012fnew' }]],
  ['a file below a link', [up, { name: './up/new' }]],
  ['a folder over a link', [up, { name: './up', type: 'directory' }, { name: './up/new' }]],
  ['a file over a link', [{ ...up, linkname: '../../own' }, { name: './up' }]],
  ['a hard link with ..', [{ name: './a', type: 'link', linkname: './../../own' }]],
  ['a hard link through a link', [up, { name: './a', type: 'link', linkname: './up/own' }]],
])('refuses %s', async (_, headers) => {
  await expect(unpack(archiveOf(headers))).rejects.toThrow(/not within the folder|EEXIST/);
  expect(readdirSync(folder)).toEqual(['own']);
  expect(readFileSync(join(folder, 'own'), 'utf8')).toBe('own');
});

it.each([
  ['a hard link', '1', 'x'], ['a link', '2', 'x'], ['a pipe', '6', 'x'],
  ['a contiguous file', '7', 'x'], ['a sparse file', 'S', 'x'], ['a sparse file', 'S', ''],
])('refuses %s (type %s, content "%s") instead of dropping data', async (_, type, content) => {
  const archive = pack();
  archive.entry({ name: './', type: 'directory' });
  archive.entry({ name: './a', linkname: './b' }, content);
  archive.finalize();
  const bytes = await buffer(archive as AsyncIterable<Buffer>);
  // `pack` writes no such entry, so change its type and checksum.
  const header = bytes.subarray(512, 1_024).fill(type, 156, 157).fill(' ', 148, 156);
  header.write(header.reduce((sum, byte) => sum + byte, 0).toString(8).padStart(6, '0'), 148);
  await expect(unpack(Readable.from([bytes]))).rejects.toThrow('the entry ./a has data, but is no regular file');
  expect(readdirSync(folder)).toEqual(['own']);
});

it('keeps nothing of an archive that is cut off, or fails', async () => {
  const fail = () => { throw new CodedError('files/helper', 'gone'); };
  await expect(unpack(archiveOf([{ name: './a' }], 1_026))).rejects.toMatchObject({ code: 'files/unreadable' });
  for (const length of [1_026, Infinity]) {
    await expect(unpack(archiveOf([{ name: './a' }], length, fail))).rejects.toMatchObject({ code: 'files/helper' });
  }
  expect(readdirSync(folder)).toEqual(['own']);
});

it('replaces nothing, even if it appears meanwhile', async () => {
  await expect(unpack(archiveOf([]), 'own')).rejects.toThrow(/exists/);
  const output = join(folder, 'late');
  await expect(withNewOutput(output, async (staged) => {
    writeFileSync(staged, 'guest');
    writeFileSync(output, 'own');
  })).rejects.toThrow(/exists/);
  expect(readFileSync(output, 'utf8')).toBe('own');
});
