import { closeSync, ftruncateSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { rotateServiceLogs, serviceLogBytesMax } from './service-logs.ts';

it('moves an oversized log aside while its service keeps writing', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-logs-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'api.log'), 'small');
  const output = openSync(join(folder, 'ledger.log'), 'a', 0o600);
  ftruncateSync(output, serviceLogBytesMax + 1);
  await rotateServiceLogs(folder);
  writeSync(output, 'next');
  closeSync(output);
  await rotateServiceLogs(folder);
  expect(readdirSync(folder).sort()).toEqual(['api.log', 'ledger.log', 'ledger.log.1']);
  expect(readFileSync(join(folder, 'ledger.log'), 'utf8')).toBe('next');
  expect(statSync(join(folder, 'ledger.log.1'))).toMatchObject({ size: serviceLogBytesMax + 1, mode: 0o100600 });
});
