/** Starts the programs of the embedded Temporal: the packaged ones, or the development server. */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import { migrationSearchAttributes } from '../../contracts/migration.ts';
import { makerOf, prepareDatabase } from './database.ts';
import type { EmbeddedConfig } from './embedded-config.ts';
import { hasTemporalServer, temporalFiles, temporalFolder } from './programs.ts';
import {
  dynamicSettings, dynamicValues, loopback, serverSettings, sqlitePragmas, uiSettings,
} from './server-config.ts';

const uiRestartAfterMs = 5_000;

function start(program: string, args: readonly string[]): ChildProcess {
  const child = spawn(program, args, {
    stdio: ['ignore', 'pipe', 'inherit'],
    // Without the last, the server reports its version and usage to Temporal's makers.
    env: { GOGC: '50', ...process.env, TEMPORAL_VERSION_CHECK_DISABLED: '1' },
  });
  child.stdout.pipe(process.stdout);
  return child;
}

function developmentArguments(config: EmbeddedConfig): string[] {
  const each = (flag: string, pairs: (readonly [string, string])[]): string[] =>
    pairs.flatMap(([key, value]) => [flag, `${key}=${value}`]);
  return [
    'server', 'start-dev', '--ip', loopback, '--ui-ip', loopback,
    '--port', String(config.port), '--ui-port', String(config.uiPort),
    '--db-filename', config.databasePath, '--namespace', config.namespace,
    '--log-level', 'error', '--log-format', 'json',
    ...(config.codecEndpoint === null ? [] : ['--ui-codec-endpoint', config.codecEndpoint]),
    ...each('--sqlite-pragma', Object.entries(sqlitePragmas)),
    ...each('--search-attribute',
      Object.values(migrationSearchAttributes).map((name) => [name, 'Keyword'])),
    ...each('--dynamic-config-value',
      dynamicValues(config).map(([key, value]) => [key, JSON.stringify(value)])),
  ];
}

/** Writes a file that Temporal reads, and returns its path. JSON is YAML. */
async function generate(config: EmbeddedConfig, name: string, settings: object): Promise<string> {
  const path = join(`${config.databasePath}.generated`, `${name}.yaml`);
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, `${JSON.stringify(settings, null, 2)}\n`);
  return path;
}

async function serverCommand(config: EmbeddedConfig): Promise<[string, string[]]> {
  const { temporalPath, databasePath } = config;
  if (temporalPath !== undefined) {
    if (makerOf(databasePath) !== 'packaged') return [temporalPath, developmentArguments(config)];
    throw new CodedError('input/invalid',
      `${databasePath} belongs to the packaged server: remove temporalPath`);
  }
  if (!hasTemporalServer()) {
    throw new CodedError('host/program-missing', `${temporalFolder} lacks Temporal's server. `
      + 'Install the package again; in a checkout, `npm run package` builds it');
  }
  if (config.postgresql === undefined) await prepareDatabase(databasePath);
  const dynamic = await generate(config, 'dynamic', dynamicSettings(config));
  const path = await generate(config, 'server', serverSettings(config, dynamic));
  // The TLS front authorises every client that is not on this machine.
  return [temporalFiles.server, ['--config-file', path, '--allow-no-auth', 'start']];
}

export async function startServer(config: EmbeddedConfig): Promise<ChildProcess> {
  await mkdir(dirname(config.databasePath), { recursive: true });
  const server = start(...await serverCommand(config));
  await once(server, 'spawn').catch((error: NodeJS.ErrnoException) => {
    throw new CodedError('host/program-missing',
      `${server.spawnfile} can't be started (${error.code})`, error);
  });
  return server;
}

/** Runs the UI until `signal` aborts, and restarts it alone: no workflow depends on it. */
export async function runUi(
  config: EmbeddedConfig, signal: AbortSignal, logger: Logger,
): Promise<void> {
  // The development server has its own.
  if (config.temporalPath !== undefined) return;
  const folder = dirname(await generate(config, 'ui', uiSettings(config)));
  while (!signal.aborted) {
    const ui = start(temporalFiles.uiServer,
      ['--root', folder, '--config', '.', '--env', 'ui', 'start']);
    const stop = (): void => void ui.kill();
    signal.addEventListener('abort', stop);
    const end = await once(ui, 'exit').then(([code, name]) => code ?? name, String);
    signal.removeEventListener('abort', stop);
    if (signal.aborted) return;
    logger.error({ end, port: config.uiPort }, "Temporal's UI ended; it will be started again");
    await sleep(uiRestartAfterMs, undefined, { signal }).catch(() => undefined);
  }
}
