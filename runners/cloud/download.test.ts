import { expect, it } from 'vitest';
import { mib } from '../../contracts/units.ts';
import { chunksOf } from './download.ts';

it('widens ranges to whole blocks, reads none twice, and resumes at an offset', async () => {
  const source = { ranges: () => [
    { offset: 512, length: 512 }, { offset: 2_048, length: 4_096 }, { offset: mib, length: 5 * mib }] };
  const from = async (offset: number) => {
    const chunks = [];
    for await (const chunk of chunksOf(source, offset)) chunks.push([chunk.offset, chunk.length]);
    return chunks;
  };
  expect(await from(0)).toEqual([[0, 4_096], [4_096, 4_096], [mib, 4 * mib], [5 * mib, mib]]);
  expect(await from(5 * mib)).toEqual([[5 * mib, mib]]);
});
