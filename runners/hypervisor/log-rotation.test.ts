import {
  closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, statSync,
  symlinkSync, writeFileSync, writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import { logBytesMax, previousLog, rotateLogs } from './log-rotation.ts';
import { vmPaths, type VmPaths } from './vm-directory.ts';

const folder = mkdtempSync(join(tmpdir(), 'novacron-logs-'));
afterAll(() => rmSync(folder, { recursive: true }));
function pathsOf(vm: string): VmPaths {
  const paths = vmPaths(folder, vmName(vm));
  mkdirSync(paths.runDirectory, { recursive: true });
  return paths;
}

test('a serial log keeps its end and restarts empty while the VMM appends to it', async () => {
  const paths = pathsOf('chatty');
  const vmm = openSync(paths.serialLog, 'a');
  writeSync(vmm, 'boot');
  await rotateLogs(paths);
  expect(existsSync(previousLog(paths, paths.serialLog))).toBe(false);
  writeSync(vmm, `${'x'.repeat(2 * logBytesMax)}end`);
  await rotateLogs(paths);
  writeSync(vmm, 'next');
  closeSync(vmm);
  const previous = readFileSync(previousLog(paths, paths.serialLog), 'latin1');
  expect([previous.length, previous.slice(-4)]).toEqual([logBytesMax, 'xend']);
  expect(readFileSync(paths.serialLog, 'utf8')).toBe('next');
});

test.each(['vmm.log', 'volume-links.log', 'swtpm.log'])('%s is bounded too', async (name) => {
  const paths = pathsOf('helped');
  const log = join(paths.directory, name);
  writeFileSync(log, Buffer.alloc(logBytesMax + 1));
  await rotateLogs(paths);
  expect([statSync(log).size, statSync(`${log}.1`).size]).toEqual([0, logBytesMax]);
});

test('a link in the place of the log is not followed', async () => {
  const paths = pathsOf('linked');
  writeFileSync(join(folder, 'other'), Buffer.alloc(logBytesMax + 1));
  symlinkSync(join(folder, 'other'), paths.serialLog);
  await rotateLogs(paths);
  expect(statSync(join(folder, 'other')).size).toBe(logBytesMax + 1);
});
