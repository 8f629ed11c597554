import { expect, it } from 'vitest';
import { isMailed } from './message.ts';

it.each([
  ['token:ann', 'migration/same-host', false], ['token:ann', 'preflight/address-taken', false],
  ['token:ann', 'link/lost', true], ['token:ann', 'of/a-later-release', true],
  ['schedule:nightly', 'migration/same-host', true], ['workflow:evacuate/h1', 'preflight/address-taken', true],
])('a migration by %s that ends with %s is mailed: %s', (actor, code, expected) => {
  expect(isMailed({ index: 0, atMs: 0, via: 'workflow', action: 'migrateVm', outcome: 'failed', actor, code })).toBe(expected);
});
