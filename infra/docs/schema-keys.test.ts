import { expect, it } from 'vitest';
import { z } from 'zod';
import { schemaKeys } from './schema-keys.ts';

it('finds type, default and description through conversions and wrappers', () => {
  const endpoint = z.preprocess((value) => value, z.object({ port: z.int().describe('Port.') }));
  const schema = z.object({
    size: z.preprocess(Number, z.int()).default(5).describe('Size.'),
    name: z.string().describe('Name.').transform((text) => text.length).optional(),
    mode: z.unknown().pipe(z.enum(['a', 'b'])).nullable(),
    peers: z.array(z.union([z.string(), endpoint])).prefault([]),
    hosts: z.record(z.string(), endpoint),
  }).refine(() => true).transform((value) => value);
  expect(schemaKeys(schema).map((row) => Object.values(row))).toEqual([
    ['size', 'integer', 5, false, 'Size.'],
    ['name', 'string', undefined, false, 'Name.'],
    ['mode', '`a`, `b` or null', undefined, true, ''],
    ['peers', 'list of string or object', [], false, ''],
    ['peers[].port', 'integer', undefined, true, 'Port.'],
    ['hosts', 'map of object', undefined, true, ''],
    ['hosts.*.port', 'integer', undefined, true, 'Port.'],
  ]);
});
