import { expect, it } from 'vitest';
import { hostName, migrationId, requestId, vmName } from '../../contracts/identity.ts';
import { withReboot } from './outcome.ts';

const [vm, source, target] = [vmName('db'), hostName('h1'), hostName('h2')];
const names = { version: 1, migration: migrationId(vm, requestId('r1')), vm, source, target } as const;
const booted = { host: source, epoch: 4, desired: 'running', inMigration: false } as const;

it('takes the next epoch on the source for a reboot', () => {
  expect(withReboot(names, 3, booted)).toEqual({ ...names, wasRebooted: true });
});

it.each([
  ['kept running', names, 4, booted],
  ['was taken back', names, 2, booted],
  ['was migrated', names, 3, { ...booted, host: target }],
  ['was given up to a recovery', names, 3, { ...booted, desired: 'stopped' }],
  ['was stopped, and has been started', { ...names, offline: true }, 3, booted],
  ['was never located', names, null, booted],
  ['cannot be located now', names, 3, null],
] as const)('reports no reboot of a VM that %s', (_name, given, epochBefore, now) => {
  expect(withReboot(given, epochBefore, now)).toEqual(given);
});
