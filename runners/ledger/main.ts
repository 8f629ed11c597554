/**
 * `novacron-ledger serve | backup | restore | verify | dump`. Composition only: it reads the
 * configuration, puts the parts together and ends them in order.
 */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { Command, CommanderError } from 'commander';
import type { Logger } from 'pino';
import { CodedError, failureReport } from '../../contracts/failures.ts';
import { awaitAddressesAndMounts } from '../../lib/boot-wait.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { registerCertificateMetrics } from '../certificate-metrics.ts';
import { ledgerConfig, loadConfig } from '../config.ts';
import { raiseThisProcess } from '../cpu-priority.ts';
import { backupLedger, restoreEmptyLedger, restoreLedger } from '../group/ledger-log/backup.ts';
import { lockDirectory } from '../group/ledger-log/directory-lock.ts';
import { loadLiveLog } from '../group/ledger-log/durable-log.ts';
import { directoryStorage } from '../group/ledger-log/log-storage.ts';
import { verifyLedger } from '../group/ledger-log/verify.ts';
import { LedgerState } from '../ownership/state.ts';
import { registerClusterMetrics } from '../metrics/cluster-metrics.ts';
import { createLogger, createMetrics, serveTelemetry } from '../telemetry.ts';
import { registerLedgerMetrics } from './ledger-metrics.ts';
import { memberForm } from './member-form.ts';
import { entryDigest } from './owner-proof.ts';
import { serveAlone, serveMember } from './served-ledger.ts';
import type { ServedLedgerOptions } from './served-ledger.ts';

const configOf = (path: string) => loadConfig({ path, schema: ledgerConfig });
/** Of a ledger that is alone: `verify` reads its log, and knows nothing of a group's. */
function aloneConfigOf(path: string) {
  const config = configOf(path);
  if (config.group === null) return config;
  throw new CodedError('input/invalid', 'verify is for a ledger that is alone: each member of a '
    + 'group has a copy, and `dump` shows what is in it');
}
/** What backup and restore need to know of a ledger or a member of one. */
function placeOf(path: string) {
  const { stateDir, group, logLevel: level } = configOf(path);
  const logger = createLogger({ process: 'ledger', name: 'ledger', level });
  return { stateDir, ...(group === null ? {} : { form: memberForm(group, logger) }) };
}
const printJson = (value: unknown): void => void process.stdout.write(`${JSON.stringify(value)}\n`);

/** Storage of a directory that exists; a mistyped one must not come into being. */
async function existingStorage(dir: string) {
  await readdir(dir).catch((error: unknown) => {
    throw new CodedError('input/invalid', `${dir} can't be read`, error);
  });
  return directoryStorage(dir);
}

/** Serves until SIGTERM or SIGINT; answers the exit code. */
async function serve(configPath: string): Promise<number> {
  const config = configOf(configPath);
  const logger: Logger = createLogger({
    process: 'ledger', name: 'ledger', level: config.logLevel,
  });
  await awaitAddressesAndMounts(config, logger);
  // Four answers of the ledger lie inside every blackout.
  const unraised = await raiseThisProcess({ session: true });
  if (unraised !== null) logger.info({ why: unraised }, 'ordinary CPU priority');
  const storage = await directoryStorage(config.stateDir);
  const unlock = await lockDirectory(config.stateDir);
  const ended = Promise.withResolvers<number>();
  try {
    const revoked = openRevocationList({
      path: config.revokedPath, caPath: config.tls.caPath,
      // Its user may write there, and seldom where the certificates are.
      keptPath: join(config.stateDir, 'revoked.json'),
      onProblem: (err) => logger.error({ err }, 'the revocation list can not be read'),
    });
    const options: ServedLedgerOptions = {
      config, storage, revoked, logger,
      onBroken: (err) => {
        logger.fatal({ err }, 'the ledger has to end: it is not known what is durable');
        ended.resolve(1);
      },
    };
    const served = config.group === null
      ? await serveAlone(options) : await serveMember(options, config.group);
    const registry = createMetrics({ process: 'ledger', name: 'ledger' });
    registerCertificateMetrics(registry, config.tls);
    registerLedgerMetrics(registry, served);
    registerClusterMetrics(registry, () => served.deciding()?.core ?? null);
    const telemetry = config.metrics === null ? null : await serveTelemetry({
      ...config.metrics, registry, logger,
      checks: { disk: () => void served.deciding()?.core.listHosts() },
    });
    for (const signal of ['SIGTERM', 'SIGINT'] as const) {
      process.once(signal, () => ended.resolve(0));
    }
    const present = served.deciding();
    logger.info({
      address: config.listen.address, port: present?.server.port ?? config.listen.port,
      metricsPort: telemetry?.port ?? null, index: present?.core.state.index ?? null,
      vms: present?.core.state.vmCount ?? null, stateDir: config.stateDir,
    }, 'ready');
    const code = await ended.promise;
    await telemetry?.close();
    await served.close();
    logger.info({ code }, 'stopped');
    return code;
  } finally {
    await unlock();
  }
}

async function dump(configPath: string, json: boolean): Promise<void> {
  const { stateDir, form } = placeOf(configPath);
  const storage = await existingStorage(stateDir);
  const state = form === undefined ? (await loadLiveLog(storage)).state
    : LedgerState.restore(await form.read(storage), 0);
  if (json) return printJson(state.store());
  for (const { facts, cordoned, removedAtMs } of state.hosts.values()) {
    const mark = removedAtMs !== undefined ? ' (removed)' : cordoned ? ' (cordoned)' : '';
    process.stdout.write(`host ${facts.name}${mark}\n`);
  }
  for (const { entry } of state.vms.values()) {
    process.stdout.write(
      `vm ${entry.vm}${state.history.isHeld(entry.vm) ? ' (held)' : ''} ${entry.phase}`
      + ` epoch ${entry.epoch} owner ${entry.owner ?? '-'}`
      + ` desired ${entry.desired}: ${entry.cause}\n`
      + `  line ${state.provenance.get(entry.vm)?.line ?? '-'} SHA-256 ${entryDigest(entry)}\n`);
  }
}

export function ledgerProgram(): Command {
  const exit = (code: number): void => { process.exitCode = code; };
  const top = new Command('novacron-ledger').exitOverride()
    .description("Runs the ownership ledger, or works on a member's files without a cluster.")
    .option('--json', 'print the result as one JSON object; all commands but dump always do');
  const command = (name: string, text: string): Command =>
    top.command(name).description(text).requiredOption('--config <file>', 'configuration (JSON)');
  command('serve', 'serve until SIGTERM').action(async ({ config }) => exit(await serve(config)));
  command('backup', 'copy the ledger, running or not, into an empty directory')
    .requiredOption('--to <dir>', 'a new or empty directory')
    .action(async ({ config, to }) => printJson(
      await backupLedger({ ...placeOf(config), to, nowMs: Date.now() })));
  command('restore', 'make the state directory (empty) from a backup')
    .option('--from <dir>', 'the backup')
    .option('--complete', 'the ledger decided nothing after this backup')
    .option('--rolled-back', 'decisions may be lost: hold every VM until its hosts have reported')
    .option('--empty', 'there is no backup: take the VMs from the hosts')
    .action(async ({ config, from, complete, rolledBack, empty }) => {
      if (Boolean(empty) === Boolean(from) || (empty && (complete || rolledBack))) {
        throw new CodedError('input/invalid', 'write either --from DIR, or --empty alone');
      }
      if (empty) {
        await restoreEmptyLedger({ ...placeOf(config), nowMs: Date.now() });
        return printJson({ version: 1, index: 0 });
      }
      if (Boolean(complete) === Boolean(rolledBack)) {
        throw new CodedError('input/invalid', 'write either --complete or --rolled-back');
      }
      printJson(await restoreLedger({
        ...placeOf(config), from, nowMs: Date.now(),
        kind: complete ? 'complete' : 'rolled-back',
      }));
    });
  command('verify', 'check the log and every step in it, changing nothing')
    .action(async ({ config }) => {
      const report = await verifyLedger(await existingStorage(aloneConfigOf(config).stateDir));
      printJson(report);
      exit(report.problems.length === 0 ? 0 : 1);
    });
  command('dump', 'print the hosts and VMs in this ledger or member')
    .action(({ config }) => dump(config, top.opts()['json'] === true));
  return top;
}

async function main(argv: readonly string[]): Promise<void> {
  // `--config FILE` alone means serve, which is what process managers write.
  const withCommand = argv[0]?.startsWith('--config') ? ['serve', ...argv] : argv;
  try {
    await ledgerProgram().parseAsync(withCommand, { from: 'user' });
  } catch (error) {
    if (error instanceof CommanderError) {
      process.exitCode = error.exitCode === 0 ? 0 : 2;
      return;
    }
    const { code, detail } = error instanceof CodedError
      ? error : { code: 'internal' as const, detail: String(error) };
    process.stderr.write(`${JSON.stringify({ error: failureReport(code, detail) })}\n`);
    process.exitCode = 1;
  }
}

if (import.meta.main) await main(process.argv.slice(2));
