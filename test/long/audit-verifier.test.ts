/** An independent verifier, golang.org/x/mod/sumdb, accepts the audit log's checkpoints. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { AuditLog } from '../../runners/api/audit/audit-log.ts';

it('accepts the log at every size, and refuses one changed byte', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'novacron-audit-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const program = join(dir, 'verifier');
  execFileSync('go', ['build', '-buildvcs=false', '-o', program],
    { cwd: join(import.meta.dirname, 'audit-verifier') });
  const verify = (): number => Number(execFileSync(program, [dir], { stdio: 'pipe' }));
  const log = await AuditLog.open(dir, Date.now);
  for (let size = 1; size <= 35; size += 1) {
    await log.append({ via: 'api', actor: 'oidc:zoë', action: 'startVm', outcome: 'succeeded' });
    expect(verify()).toBe(size);
  }
  await log.close();
  const path = join(dir, 'log.jsonl');
  writeFileSync(path, readFileSync(path, 'utf8').replace('startVm', 'startVn'));
  expect(verify).toThrow('does not match');
});
