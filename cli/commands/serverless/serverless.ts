/** `novacron serverless package|register`: the control worker as a function. */
import { existsSync, realpathSync } from 'node:fs';
import { isAbsolute, join, resolve } from 'node:path';
import type { Command } from 'commander';
import { functionPaths } from '../../../client/serverless/layout.ts';
import type { ComputeProvider } from '../../../client/serverless/register.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { formatBytes } from '../../../contracts/units.ts';
import { version } from '../../../lib/installation.ts';
import { readDurationMs } from '../../context.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import type { CommandResult } from '../../output.ts';

interface PackageOptions {
  readonly control: string;
  readonly buildId: string;
  readonly credentials?: string;
  readonly withSecrets?: true;
  readonly cert?: string;
  readonly key?: string;
}

interface RegisterOptions {
  readonly buildId: string;
  readonly arn?: string;
  readonly role?: string;
  readonly externalId?: string;
  readonly subprocess?: string;
  readonly credentials?: string;
  readonly current: boolean;
  readonly timeout: string;
}

const invalid = (detail: string): CodedError => new CodedError('input/invalid', detail);

function matching(
  option: string, text: string | undefined, pattern: RegExp, expected: string,
): string {
  if (text !== undefined && pattern.test(text)) return text;
  throw invalid(`${option}: write ${expected}`);
}

const readBuildId = (text: string): string =>
  matching('--build-id', text, /^[A-Za-z0-9._-]{1,64}$/, "1 to 64 letters, digits, '.', '_', '-'");

/** Temporal splits a command's arguments at commas. */
function serverPath(option: string, path: string): string {
  if (isAbsolute(path) && /^[^,\p{Cc}]{1,1024}$/u.test(path)) return path;
  throw invalid(`${option}: write an absolute path on Temporal's machine, without a comma`);
}

/** Temporal stores this path, so it must outlast an upgrade, which removes the versioned folder. */
function lastingNodePath(): string {
  const linked = '/opt/novacron/node_modules/.bin/node';
  return existsSync(linked) && realpathSync(linked) === process.execPath
    ? linked : process.execPath;
}

function readProvider(
  { arn, role, externalId, subprocess, credentials }: RegisterOptions,
): ComputeProvider {
  const isLambda = (arn ?? role ?? externalId) !== undefined;
  if (isLambda === (subprocess !== undefined)) {
    throw invalid('write either --arn, --role and --external-id, or --subprocess');
  }
  if (subprocess !== undefined) {
    const args = [join(serverPath('--subprocess', subprocess), functionPaths.invoker),
      ...(credentials === undefined ? [] : [serverPath('--credentials', credentials)])];
    return { type: 'subprocess', details: { command: lastingNodePath(), args: args.join(',') } };
  }
  if (credentials !== undefined) {
    throw invalid('--credentials is for --subprocess; Lambda reads NOVACRON_CREDENTIALS_SECRET');
  }
  return { type: 'aws-lambda', details: {
    arn: matching('--arn', arn,
      /^arn:aws[a-z-]*:lambda:[a-z0-9-]{1,30}:\d{12}:function:[\w-]{1,64}(:[\w$-]{1,128})?$/,
      'arn:aws:lambda:REGION:ACCOUNT:function:NAME, optionally with :VERSION'),
    role: matching('--role', role, /^arn:aws[a-z-]*:iam::\d{12}:role\/[\w+=,.@/-]{1,576}$/,
      'arn:aws:iam::ACCOUNT:role/NAME'),
    role_external_id: matching('--external-id', externalId, /^[\w+=,.@:/-]{2,1224}$/,
      'the external id of the role\'s trust policy: 2 to 1224 letters, digits and _+=,.@:/-'),
  } };
}

async function buildPackage(
  { world }: Context, file: string, options: PackageOptions,
): Promise<CommandResult> {
  const { control, credentials, cert, key, withSecrets = false } = options;
  if (withSecrets === (credentials !== undefined)) {
    throw invalid('write either --credentials FILE, which keeps the keys out of the zip, or '
      + '--with-secrets');
  }
  if ((cert === undefined) !== (key === undefined)) throw invalid('write both --cert and --key');
  const pathOf = (path: string): string => resolve(world.workingDirectory, path);
  const request = {
    zipPath: pathOf(file), controlPath: pathOf(control), buildId: readBuildId(options.buildId),
    credentialsPath: credentials === undefined ? null : pathOf(credentials),
    identity: cert === undefined || key === undefined ? null
      : { certPath: pathOf(cert), keyPath: pathOf(key) },
    nowMs: world.now(),
  };
  if (new Set([request.zipPath, request.controlPath, request.credentialsPath]).size < 3) {
    throw invalid('the zip, --credentials and --control must be different files');
  }
  const { packageFunction } = await import('../../../client/serverless/function-package.ts');
  world.stderr.write('compressing the function\n');
  const built = await packageFunction(request);
  return { exitCode: exitCodes.ok, fields: { ...built }, lines: [
    `${built.zipPath}: build ${built.buildId}, ${formatBytes(built.zipBytes)} `
      + `(${formatBytes(built.unpackedBytes)} unpacked)`,
    `${built.credentialsPath ?? 'the zip'} holds the keys; the certificate is valid until `
      + new Date(built.notAfterMs).toISOString().slice(0, 10),
    ...built.warnings.map((warning) => `warning: ${warning}`),
  ] };
}

async function register(
  { world, backend, untilInterrupted }: Context, options: RegisterOptions,
): Promise<CommandResult> {
  const [buildId, provider] = [readBuildId(options.buildId), readProvider(options)];
  const timeoutMs = readDurationMs({ text: options.timeout, option: '--timeout', bareUnit: 's' });
  if (timeoutMs < 1_000 || timeoutMs > 3_600_000) throw invalid('--timeout: write 1s to 1h');
  const { registerFunction } = await import('../../../client/serverless/register.ts');
  const done = await untilInterrupted(async (signal) => registerFunction(await backend.temporal(), {
    buildId, provider, timeoutMs, makesCurrent: options.current, signal,
    onStep: (what) => world.stderr.write(`${what}\n`),
  }));
  const fields = { buildId, provider: provider.type, ...done };
  if (done === null) {
    return { exitCode: exitCodes.interrupted, fields, lines: ['interrupted; run it again'] };
  }
  const { isCurrent, previousBuildId: previous } = done;
  const replaced = previous === null || previous === buildId ? '' : ` instead of ${previous}`;
  return { exitCode: exitCodes.ok, fields, lines: [
    `Temporal starts build ${buildId} with the provider ${provider.type}`,
    isCurrent ? `new workflows go to it${replaced}`
      : `to send workflows to it, run \`novacron rollout start control=${buildId}\``,
  ] };
}

export function addServerlessCommands(program: Command, context: Context): void {
  const group = program.command('serverless')
    .description('run the control worker as a function that Temporal starts');
  const buildIdOption = ['--build-id <id>', 'name of the build', `${version}-function`] as const;
  context.act(group.command('package <zip>').description('build the function\'s zip file')
    .option('--control <file>', 'a control worker\'s configuration', '/etc/novacron/control.json')
    .option(...buildIdOption)
    .option('--cert <file>', 'the function\'s own certificate; default: that of --control')
    .option('--key <file>', 'the key of that certificate')
    .option('--credentials <file>', 'write the certificates and keys to this file')
    .option('--with-secrets', 'put the certificates and keys into the zip instead'),
  (file: string, options: PackageOptions) => buildPackage(context, file, options));
  context.act(group.command('register')
    .description('tell Temporal how to start the function, test that, and make the build current')
    .option(...buildIdOption)
    .option('--arn <arn>', 'the function in AWS Lambda')
    .option('--role <arn>', 'the IAM role with which Temporal invokes it')
    .option('--external-id <id>', 'the external id that this role demands')
    .option('--subprocess <folder>', 'run the zip unpacked in this folder of Temporal\'s machine')
    .option('--credentials <file>', 'with --subprocess: the credentials file on that machine')
    .option('--no-current', 'leave new workflows with the current build')
    .option('--timeout <duration>', 'longest wait for each of the two test invocations', '2m'),
  (options: RegisterOptions) => register(context, options));
}
