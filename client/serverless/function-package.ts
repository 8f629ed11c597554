/** Builds the zip of the control worker's function from this installation and a control.json. */
import { readFile, stat } from 'node:fs/promises';
import { basename, join, relative } from 'node:path';
import AdmZip from 'adm-zip';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { pathField, tlsField } from '../../contracts/input/fields.ts';
import { formatBytes } from '../../contracts/units.ts';
import { publicFileMode, secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { readConfigFile } from '../../lib/input-file.ts';
import { installationRoot, isCheckout, nativeProgram, version } from '../../lib/installation.ts';
import { readCertificate } from '../../lib/pki/certificates.ts';
import { temporalTarget } from '../temporal/target.ts';
import { functionPaths } from './layout.ts';
import type { FunctionCredentials } from './layout.ts';
import { programFiles } from './program-files.ts';

/** AWS Lambda's quotas, and the glibc of Amazon Linux 2023, on which its Node 24 runs. */
const lambda = { zipBytesMax: 50 * 2 ** 20, unpackedBytesMax: 250 * 2 ** 20, glibcMinor: 34 };

/** `status` follows only the newest certificate of an identity, not a copy of an earlier one. */
const lastingMsMin = 365 * 86_400_000;
const shortLifeWarning = 'nothing renews the function\'s certificate, and all workflows stop when '
  + 'it expires; run `novacron cert issue control/function --days 825 --out DIR` and pass its '
  + 'files with --cert and --key';

/** The keys that name files or addresses. The function checks the others when it starts. */
const controlFile = z.looseObject({
  tls: tlsField, revokedPath: pathField, payloadKeysPath: pathField.nullable(),
  temporal: temporalTarget, ledger: z.looseObject({ address: z.string() }),
  buildId: z.string().default(version),
});
type ControlFile = z.infer<typeof controlFile>;

export interface PackageRequest {
  readonly zipPath: string;
  readonly controlPath: string;
  readonly buildId: string;
  /** Where the certificates and keys are written; null puts them into the zip. */
  readonly credentialsPath: string | null;
  /** Replaces the certificate of the configuration. */
  readonly identity: { readonly certPath: string; readonly keyPath: string } | null;
  readonly nowMs: number;
}

export interface FunctionPackage
  extends Pick<PackageRequest, 'zipPath' | 'buildId' | 'credentialsPath'> {
  readonly zipBytes: number;
  readonly unpackedBytes: number;
  /** When the function's certificate expires. Nothing renews it. */
  readonly notAfterMs: number;
  readonly warnings: readonly string[];
}

const readText = (path: string): Promise<string> =>
  readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
    throw new CodedError('input/invalid', `${path} cannot be read (${error.code})`, error);
  });

function withIdentity(control: ControlFile, identity: PackageRequest['identity']): ControlFile {
  const { tls, temporal } = control;
  // Another authority's certificate for Temporal stays.
  const temporalTls = temporal.tls?.certPath === tls.certPath
    ? { ...temporal.tls, ...identity } : temporal.tls;
  return { ...control, tls: { ...tls, ...identity }, temporal: { ...temporal, tls: temporalTls } };
}

/** Separates the secrets from a configuration, which then names them by relative paths. */
async function split(control: ControlFile, buildId: string) {
  const files: FunctionCredentials['files'] = {};
  const move = async <Path extends string | null | undefined>(
    path: Path, name: keyof typeof files,
  ): Promise<Path | string> => {
    if (typeof path !== 'string') return path;
    files[name] = await readText(path);
    return name;
  };
  const { tls, temporal } = control;
  const config = {
    ...control, buildId, revokedPath: basename(functionPaths.revoked),
    // A function has no ports and keeps no files.
    metrics: null, codec: null, faultSocket: null, drillReportDir: null, databasePath: undefined,
    payloadKeysPath: await move(control.payloadKeysPath, 'payload-keys.json'),
    tls: {
      certPath: await move(tls.certPath, 'cert.pem'), keyPath: await move(tls.keyPath, 'key.pem'),
      caPath: await move(tls.caPath, 'ca.pem'),
    },
    temporal: {
      ...temporal, apiKeyPath: await move(temporal.apiKeyPath, 'temporal-api-key'),
      tls: temporal.tls && {
        ...temporal.tls,
        certPath: await move(temporal.tls.certPath, 'temporal-cert.pem'),
        keyPath: await move(temporal.tls.keyPath, 'temporal-key.pem'),
        caPath: await move(temporal.tls.caPath, 'temporal-ca.pem'),
      },
    },
  };
  return { config, credentials: { version: 1, files } satisfies FunctionCredentials };
}

/** The newest version 2.N of glibc whose symbols an ELF file names; 0 for any other file. */
function glibcMinorOf(content: Buffer): number {
  if (content.toString('latin1', 0, 4) !== '\x7fELF') return 0;
  const named = content.toString('latin1').matchAll(/GLIBC_2\.(\d+)/g);
  return Math.max(0, ...[...named].map(([, minor]) => Number(minor)));
}

/** Adds the code; returns the binaries that Lambda could not load. */
async function addProgram(zip: AdmZip): Promise<string[]> {
  const paths = [
    ...programFiles(installationRoot, [functionPaths.handler, functionPaths.invoker]),
    'package.json', 'LICENSE', 'build/workflows.js',
    relative(installationRoot, nativeProgram('replica')),
  ];
  const tooNew: string[] = [];
  for (const path of paths) {
    const source = join(installationRoot, path);
    const [content, { mode }] = await Promise.all([readFile(source), stat(source)]);
    // Lambda runs the code as a user of its own.
    zip.addFile(path, content, '', (mode & 0o100) === 0 ? 0o644 : 0o755);
    if (glibcMinorOf(content) > lambda.glibcMinor) tooNew.push(path);
  }
  zip.addFile('index.mjs', `export { handler } from './${functionPaths.handler}';\n`);
  return tooNew;
}

function lambdaWarnings(
  { temporal, ledger }: ControlFile, tooNew: readonly string[],
  { zipBytes, unpackedBytes }: Pick<FunctionPackage, 'zipBytes' | 'unpackedBytes'>,
): string[] {
  const local = [temporal.address, ledger.address]
    .filter((address) => /^(127\.|localhost\b|\[?::1\b)/.test(address));
  return [
    ...local.map((address) => `Lambda cannot reach the loopback address ${address}`),
    ...tooNew.map((path) => `Lambda cannot load ${path}, which needs a glibc newer than `
      + `2.${lambda.glibcMinor}; build NovaCron's package on Debian 12`),
    ...(zipBytes <= lambda.zipBytesMax ? []
      : [`Lambda takes a zip of more than ${formatBytes(lambda.zipBytesMax)} only from S3`]),
    ...(unpackedBytes <= lambda.unpackedBytesMax ? []
      : [`Lambda refuses more than ${formatBytes(lambda.unpackedBytesMax)} of unpacked files`]),
  ];
}

const write = (path: string, data: string | Buffer, mode: number): Promise<void> =>
  writeFileAtomically({ path, data, mode }).catch((error: NodeJS.ErrnoException) => {
    throw new CodedError('input/invalid', `${path} cannot be written (${error.code})`, error);
  });

/** Writes the zip and, unless it holds them, the credentials. Failure: input/invalid. */
export async function packageFunction(
  { controlPath, identity, nowMs, ...request }: PackageRequest,
): Promise<FunctionPackage> {
  const { zipPath, credentialsPath, buildId } = request;
  const control =
    withIdentity(readConfigFile({ path: controlPath, schema: controlFile }), identity);
  if (buildId === control.buildId) {
    throw new CodedError('input/invalid',
      `--build-id: ${buildId} is the build of the worker in ${controlPath}; choose another`);
  }
  const { config, credentials } = await split(control, buildId);
  if (isCheckout) {
    throw new CodedError('input/invalid', 'a checkout has no compiled code: run '
      + '`npm run package -- --tree-only`, then this command with dist/bin/novacron');
  }
  const { notAfterMs, identity: { role } } = await readCertificate(control.tls.certPath);
  if (role !== 'control') {
    throw new CodedError('input/invalid', `${control.tls.certPath} has the role ${role}; give the `
      + 'configuration and the certificate of a control worker');
  }
  const zip = new AdmZip();
  const tooNew = await addProgram(zip);
  zip.addFile(functionPaths.config, `${JSON.stringify(config, null, 2)}\n`);
  zip.addFile(functionPaths.revoked, await readText(control.revokedPath));
  if (credentialsPath === null) zip.addFile(functionPaths.credentials, JSON.stringify(credentials));
  else await write(credentialsPath, JSON.stringify(credentials), secretFileMode);
  const unpackedBytes = zip.getEntries().reduce((sum, { header }) => sum + header.size, 0);
  const data = zip.toBuffer();
  await write(zipPath, data, credentialsPath === null ? secretFileMode : publicFileMode);
  const sizes = { zipBytes: data.length, unpackedBytes };
  const warnings = [
    ...(notAfterMs - nowMs < lastingMsMin ? [shortLifeWarning] : []),
    ...lambdaWarnings(control, tooNew, sizes),
  ];
  return { ...request, ...sizes, notAfterMs, warnings };
}
