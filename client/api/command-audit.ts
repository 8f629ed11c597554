/** Reports CLI commands to the audit log. While the API server is down, records wait in a spool. */
import { hash, randomUUID } from 'node:crypto';
import { readdir, readFile, rm } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import type { ReportedRecord } from '../../contracts/api/audit.ts';
import { secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import type { ClientWorld } from '../context.ts';
import type { OperatorConfig } from '../operator-config.ts';
import { ApiCaller } from './api-caller.ts';

/** An emergency command must not wait long for a server that is down. */
const answerMsMax = 3_000;

/** Sends the spooled records and this one. If it throws after spooling, a later call sends them. */
export async function reportCommand(
  config: OperatorConfig, { environment, now }: ClientWorld, given: ReportedRecord,
): Promise<void> {
  const api = new ApiCaller(config);
  const send = (record: object) => api.call('POST /v1/audit', record, answerMsMax);
  const dir = join(environment['XDG_STATE_HOME'] ?? join(homedir(), '.local/state'),
    'novacron/audit-spool', hash('sha256', config.tls.certPath).slice(0, 16));
  const record = { ...given, occurredAtMs: now() };
  try {
    const waiting = (await readdir(dir).catch(() => [])).filter((name) => name.endsWith('.json'));
    for (const path of waiting.toSorted().map((name) => join(dir, name))) {
      await send(JSON.parse(await readFile(path, 'utf8')) as object);
      await rm(path, { force: true });
    }
    await send(record);
  } catch (error) {
    const path = join(dir, `${record.occurredAtMs}-${randomUUID()}.json`);
    await writeFileAtomically({ path, data: JSON.stringify(record), mode: secretFileMode });
    throw error;
  }
}
