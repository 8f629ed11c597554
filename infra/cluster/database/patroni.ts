/**
 * Runs Patroni, which runs PostgreSQL: `node infra/cluster/database/patroni.ts --config FILE`. It
 * keeps Patroni's settings in step with the list of control machines, and notes the member's health
 * for the host runner.
 */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { tolerantCountMin } from '../../../contracts/ledger/control-machines.ts';
import { databaseHealthPath, databaseRunDir } from '../../../contracts/status/database-health.ts';
import { publicFileMode, replaceFile, secretFileMode } from '../../../lib/atomic-file.ts';
import { createAccounts } from './accounts.ts';
import { hasEtcdState, membersOf } from './config.ts';
import { ownProblem, readDatabaseStates } from './health.ts';
import type { DatabaseStates } from './health.ts';
import { askPatroni, isEtcdVoting, isPrimary, patroniStatus } from './member-apis.ts';
import { patroniSettings } from './patroni-settings.ts';
import { liveWith, openService, persist } from './service.ts';
import { clearUnfinished } from './unfinished.ts';

const healthEveryMs = 5_000;
/** A standby asks every 5 s. One refusal may concern a segment that it then finds on its disk. */
const missingLogCountMax = 3;

const service = await openService('database');
const { config, config: { name, listen: { address } }, log } = service;
const settingsPath = join(databaseRunDir, 'patroni.yaml');

/** JSON is YAML. */
const settingsText = (): string => JSON.stringify(
  patroniSettings(config, membersOf(config), { hasVote: hasEtcdState(config) }), null, 2);

async function writeSettings(): Promise<string> {
  const data = settingsText();
  await replaceFile({ path: settingsPath, data, mode: secretFileMode });
  return data;
}

/** From three machines on, no commit counts until a second machine has it. */
async function setStrictness(states: DatabaseStates): Promise<void> {
  const isStrict = states.size >= tolerantCountMin;
  // A third machine that is still joining must not stop all commits.
  if (isStrict && ![...states.values()].includes('synchronous standby')) return;
  const shared = JSON.parse(await askPatroni(config, address, 'GET /config')) as
    { synchronous_mode_strict?: boolean };
  if ((shared.synchronous_mode_strict ?? false) === isStrict) return;
  await askPatroni(config, address, 'PATCH /config', { synchronous_mode_strict: isStrict });
}

// Patroni would wait 5 s between its own attempts.
await persist(service, 'reaching etcd', () => Promise.any(membersOf(config).map(async (one) =>
  await isEtcdVoting(config, one.address) || Promise.reject(new Error()))).catch(() => {
  throw new Error('no member of etcd has a majority yet');
}));
await clearUnfinished(service);
let loaded = await writeSettings();
const patroni = spawn('patroni', [settingsPath], { stdio: ['ignore', 'inherit', 'pipe'] });
liveWith(service, patroni);

// Only PostgreSQL's log says that a standby has been away for too long, and Patroni ignores it.
let missingLogCount = 0;
createInterface(patroni.stderr).on('line', (line) => {
  process.stderr.write(`${line}\n`);
  const isMissing = /could not (receive data from|start) WAL stream/.test(line)
    && /already been removed|can no longer/.test(line);
  if (isMissing) missingLogCount += 1;
});

void persist(service, 'following the list of control machines', async () => {
  if (settingsText() === loaded) return;
  const written = await writeSettings();
  await askPatroni(config, address, 'POST /reload', {});
  loaded = written;
});

void persist(service, 'creating the accounts', async () => {
  // The first machine has made them before another could join.
  if (membersOf(config).length > 1) return true;
  if (!isPrimary(await patroniStatus(config, address))) return undefined;
  await createAccounts(config);
  return true;
});

await persist(service, 'checking the database', async () => {
  const states = await readDatabaseStates(config);
  const data = await ownProblem(config, states) ?? '';
  await replaceFile({ path: databaseHealthPath, data, mode: publicFileMode });
  if (states.get(name) === 'primary') await setStrictness(states);
  if (states.get(name) !== 'catching up') missingLogCount = 0;
  if (missingLogCount < missingLogCountMax) return;
  log.warn('the primary has dropped the log that this standby lacks; copying the database again');
  await askPatroni(config, address, 'POST /reinitialize', {});
  missingLogCount = 0;
}, healthEveryMs);
