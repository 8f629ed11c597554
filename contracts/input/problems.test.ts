import { expect, it } from 'vitest';
import { z } from 'zod';
import { checkInput } from './problems.ts';

it.each(['secretKey', 'secretCredentials', 'password'])('does not quote a wrong %s', (field) => {
  const schema = z.object({ [field]: z.object({}) });
  expect(() => checkInput({ schema, value: { [field]: 'hunter2' }, source: 'the body' }))
    .toThrow(`${field}: not valid, expected`);
});
