// Provides the `temporal` program, whose development server is the embedded Temporal. Sources, in
// order: PATH, the cache, conda-forge, Temporal's own release, and a build with Go (minutes).
import {
  existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { checkDigest } from './checksum.mjs';
import { fromCondaForge } from './conda.mjs';
import { cache as defaultCache } from './paths.mjs';
import { SetupError, findProgram, runProgram } from './process.mjs';
import { isAtLeast, parseVersion, requireTool } from './requirements.mjs';

const prebuiltVersion = '1.7.0';
const officialRelease = {
  url: `https://github.com/temporalio/cli/releases/download/v${prebuiltVersion}/temporal_cli_${prebuiltVersion}_linux_amd64.tar.gz`,
  sha256: '8b5de72e622f4ae062d0d5d948ca398de6212d63b2f25766a1cb810a3dc2d0ed',
};
/** Later versions have a `replace` directive, which `go install` refuses. */
const goModule = 'github.com/temporalio/cli/cmd/temporal@v1.5.1';
/** Oldest server with the updates and search attributes that the workflows use. */
const serverVersionMin = [1, 28];
const downloadMsMax = 600_000;

/** Commands with the same flags share Go's compiled packages. */
export const goFlags = ['-trimpath', '-gcflags=all=-dwarf=false'];

/** Builds a Go program without debug tables and with less garbage collection, to save time. */
export const goInstall = (module, folder, { env, log, onLine }, flags = []) => {
  requireTool('go');
  return runProgram('go', [
    'install', '-v', ...goFlags, '-ldflags=-s -w', ...flags, module,
  ], { log, onLine, env: { ...env, GOBIN: folder, GOGC: '800', GOMEMLIMIT: '1500MiB' } });
};

/** Checks the server's version, because some builds of the CLI call themselves 0.0.0-DEV. */
const isUsable = async (program) => {
  const text = await runProgram(program, ['--version']).catch(() => '');
  return isAtLeast(parseVersion(/Server (\d[\d.]*)/.exec(text)?.[1] ?? '0.0'), serverVersionMin);
};

const fromPackage = async (program, { cache, env, log, onLine }) => {
  const prefix = join(cache, 'temporal-conda');
  rmSync(prefix, { recursive: true, force: true });
  await fromCondaForge(prefix, [`temporalio-cli=${prebuiltVersion}`],
    { cache, env, log, onLine, timeoutMs: downloadMsMax });
  symlinkSync('../temporal-conda/bin/temporal', program);
};

const fromRelease = async (program, { cache, release, onLine }) => {
  if (release === null) throw new SetupError('not tried, because CI is set');
  onLine(`downloading ${release.url}`);
  const response = await fetch(release.url, { signal: AbortSignal.timeout(downloadMsMax) });
  if (!response.ok) throw new SetupError(`${release.url} returned HTTP ${response.status}`);
  const folder = mkdtempSync(join(cache, 'temporal-release-'));
  try {
    const archive = join(folder, 'temporal.tar.gz');
    writeFileSync(archive, Buffer.from(await response.arrayBuffer()));
    checkDigest(archive, release.sha256);
    await runProgram('tar', ['-xzf', archive, '-C', folder, '--no-same-owner', 'temporal']);
    renameSync(join(folder, 'temporal'), program);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
};

const fromGo = async (_program, context) => {
  if (!findProgram('go', context.env.PATH)) throw new SetupError('Go is not installed');
  await goInstall(goModule, join(context.cache, 'bin'), context);
};

const sources = [
  ['conda-forge', fromPackage], ["Temporal's release", fromRelease], ['Go build', fromGo],
];

/**
 * Returns the path of a usable `temporal` and where it came from. Throws a SetupError that gives
 * the reason for each source.
 */
export const ensureTemporal = async ({
  cache = defaultCache, env = process.env, log = join(cache, 'log/temporal.log'),
  onLine = (_line) => undefined, release = env.CI ? null : officialRelease,
} = {}) => {
  const onPath = findProgram('temporal', env.PATH);
  const program = join(cache, 'bin/temporal');
  if (onPath && onPath !== program && await isUsable(onPath)) {
    return { path: onPath, source: `found ${onPath}` };
  }
  if (existsSync(program) && await isUsable(program)) return { path: program, source: 'cached' };
  mkdirSync(join(cache, 'bin'), { recursive: true });
  const reasons = [];
  for (const [source, install] of sources) {
    rmSync(program, { force: true });
    try {
      await install(program, { cache, env, log, onLine, release });
      if (await isUsable(program)) return { path: program, source };
      throw new SetupError('the program does not run, or its server is too old');
    } catch (error) {
      reasons.push(`  ${source}: ${error.cause?.message ?? error.message.split('\n')[0]}`);
    }
  }
  throw new SetupError(`the Temporal CLI could not be installed:\n${reasons.join('\n')}\n`
    + `Put \`temporal\` ${prebuiltVersion} or newer on PATH and run this again.`);
};
