/** The JSON lists that say where a disk's pieces are. */
import { gunzipSync } from 'node:zlib';
import type { z } from 'zod';
import { CloudError } from '../../contracts/cloud/errors.ts';
import { formatBytes, mib } from '../../contracts/units.ts';

/** The index of a full disk of 2 TiB has about 50 MiB. */
export const listBytesMax = 256 * mib;
export const tooLong = `it has more than ${formatBytes(listBytesMax)}`;

export const damagedList = (object: string, why: string): CloudError =>
  new CloudError('unknown-outcome', `the list of pieces in ${object} is damaged: ${why}`);

export const isPlain = (data: Buffer): boolean => data.toString('latin1', 0, 1) === '[';

/** Reads plain or gzipped JSON. `object` names it in errors. */
export function parseList<Row>(data: Buffer, row: z.ZodType<Row>, object: string): Row[] {
  if (data.length > listBytesMax) throw damagedList(object, tooLong);
  let list: unknown;
  try {
    list = JSON.parse(
      (isPlain(data) ? data : gunzipSync(data, { maxOutputLength: listBytesMax })).toString());
  } catch (error) {
    throw damagedList(object, error instanceof RangeError ? tooLong : 'it is not JSON');
  }
  if (!Array.isArray(list)) throw damagedList(object, 'it is not a list');
  // Row by row, because a schema of the list would collect a problem for each.
  const at = list.findIndex((one) => !row.safeParse(one).success);
  if (at >= 0) throw damagedList(object, `row ${at + 1} is invalid`);
  return list as Row[];
}
