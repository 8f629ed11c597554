import { expect, it } from 'vitest';
import type { ApiToken } from '../../../contracts/api/access.ts';
import type { SharedFile } from '../shared/shared-file.ts';
import { Tokens } from './tokens.ts';

const tokenAt = (atMs: number, validMs: number, createdBy = 'oidc:ann'): ApiToken =>
  ({ name: `t${atMs}`, role: 'admin', createdBy, createdAtMs: atMs, expiresAtMs: atMs + validMs });

function fullStore(make: (index: number) => ApiToken): Tokens {
  const records = new Map(Array.from({ length: 10_000 }, (_, index) => [`${index}`, make(index)]));
  const update = async (edit: (all: typeof records) => unknown) => edit(records);
  return new Tokens({ records, update } as unknown as SharedFile<ApiToken>);
}

it('drops the oldest expired token for a new one, unless it links another to its user', async () => {
  const tokens = fullStore((index) => (index === 1 ? tokenAt(1, 1e6, 'token:t0') : tokenAt(index, 1)));
  await tokens.create(tokenAt(20_000, 1));
  expect(tokens.list()).toHaveLength(10_000);
  expect(tokens.list().slice(0, 3).map(({ name }) => name)).toEqual(['t0', 't1', 't3']);
  expect(tokens.heldBy('oidc:ann', 20_000).map(({ name }) => name)).toEqual(['t1', 't20000']);
});

it('never drops a valid token', async () => {
  await expect(fullStore((index) => tokenAt(index, 1e6)).create(tokenAt(20_000, 1))).rejects.toThrow('revoke some');
});
