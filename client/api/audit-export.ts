/** Exports and verifies the audit log. */
import { existsSync } from 'node:fs';
import { mkdir, open, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { AuditHead } from '../../contracts/api/audit.ts';
import { CodedError } from '../../contracts/failures.ts';
import { openCheckpoint } from '../../lib/audit/checkpoint.ts';
import { auditFiles, linesOfFile, verifyLines } from '../../lib/audit/verify.ts';
import { readInputText } from '../../lib/input-file.ts';
import { assertEmptyFolder } from '../ledger/backup.ts';
import type { ApiCaller } from './api-caller.ts';

async function* linesOfServer(api: ApiCaller, size: number): AsyncGenerator<Buffer> {
  for (let from = 0; from < size; from += 1_000) {
    const { lines } = await api.call<{ lines: string[] }>(
      `GET /v1/audit/lines?from=${from}&limit=${Math.min(1_000, size - from)}`);
    yield* lines.map((line) => Buffer.from(line));
  }
}

/** Writes the log with a checkpoint into an empty folder, and verifies it on the way. */
export async function exportAudit(api: ApiCaller, dir: string): Promise<AuditHead> {
  await assertEmptyFolder(dir);
  const head = await api.call<AuditHead>('GET /v1/audit/checkpoint');
  await mkdir(dir, { recursive: true, mode: 0o700 });
  await writeFile(join(dir, auditFiles.checkpoint), head.checkpoint);
  await writeFile(join(dir, auditFiles.verifierKey), `${head.verifierKey}\n`);
  const file = await open(join(dir, auditFiles.log), 'wx');
  const signed = openCheckpoint(head.checkpoint, head.verifierKey);
  await verifyLines(linesOfServer(api, signed.size), [signed],
    (line) => file.write(`${line.toString()}\n`)).finally(() => file.close());
  return head;
}

const headOf = (dir: string): Omit<AuditHead, 'size'> => ({
  checkpoint: readInputText(join(dir, auditFiles.checkpoint)),
  verifierKey: readInputText(join(dir, auditFiles.verifierKey)).trim(),
});

/**
 * Verifies a server's log or an export. `since` is an earlier export: its key is the trusted one,
 * and its checkpoint must be a prefix. Failure: audit/damaged.
 */
export async function verifyAudit(source: ApiCaller | string, since?: string) {
  const isExport = typeof source === 'string';
  const head = isExport ? headOf(source) : await source.call<AuditHead>('GET /v1/audit/checkpoint');
  const earlier = since === undefined ? head : headOf(since);
  const { verifierKey } = earlier;
  const signed = openCheckpoint(head.checkpoint, verifierKey);
  const path = isExport ? join(source, auditFiles.log) : '';
  if (isExport && !existsSync(path)) throw new CodedError('audit/damaged', `${path} is missing`);
  let byteCount = 0;
  const { size } = await verifyLines(
    isExport ? linesOfFile(path) : linesOfServer(source, signed.size),
    [signed, openCheckpoint(earlier.checkpoint, verifierKey)],
    (line) => { byteCount += line.length + 1; });
  if (size > signed.size || (isExport && (await stat(path)).size > byteCount)) {
    throw new CodedError('audit/damaged', `unsigned data follows ${signed.size} signed records`);
  }
  return { ...signed, verifierKey };
}
