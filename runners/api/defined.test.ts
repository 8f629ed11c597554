import { expect, it } from 'vitest';
import { listVms } from '../../client/operations/index.ts';
import { guard, handlersByDefinition, tracked } from './defined.ts';

it('refuses a second handler for an operation', () => {
  const handlers = [guard(listVms, async () => []), tracked(listVms, async () => null)];
  expect(() => handlersByDefinition(handlers)).toThrow('GET /v1/vms has two handlers');
});
