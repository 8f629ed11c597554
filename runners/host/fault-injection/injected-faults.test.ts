import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { vmName } from '../../../contracts/identity.ts';
import { injectedDelayMs, injectedFault, injectedFaultFile } from './injected-faults.ts';

describe('planted faults', () => {
  const vm = vmName('web');
  let directory: string;
  beforeAll(() => { directory = mkdtempSync(join(tmpdir(), 'novacron-planted-')); });
  afterAll(() => rmSync(directory, { recursive: true }));

  test('there are none without a directory or a file', async () => {
    expect(await injectedFault(null, vm, 'source')).toBeNull();
    expect(await injectedFault(directory, vm, 'source')).toBeNull();
    expect(await injectedDelayMs(directory, vm)).toBe(0);
  });

  test('one is of its side and its VM', async () => {
    const fault = { fault: 'skipped', page: 7, mark: null } as const;
    writeFileSync(injectedFaultFile(directory, vm), JSON.stringify({ side: 'source', ...fault }));
    expect(await injectedFault(directory, vm, 'source')).toEqual(fault);
    expect(await injectedFault(directory, vm, 'target')).toBeNull();
    expect(await injectedFault(directory, vmName('db'), 'source')).toBeNull();
  });

  test('nonsense is refused, not ignored', async () => {
    writeFileSync(injectedFaultFile(directory, vm), JSON.stringify({ side: 'source', fault: 'no such' }));
    await expect(injectedFault(directory, vm, 'source')).rejects.toThrow();
  });
});
