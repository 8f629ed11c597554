/** `novacron cert …`: manages the certificate authority, on the machine that holds it. */
import { join, resolve } from 'node:path';
import { Option, type Command } from 'commander';
import { shareRevocations } from '../../client/ledger/authority-records.ts';
import { CodedError } from '../../contracts/failures.ts';
import { identityUri, type HostClass } from '../../contracts/identity.ts';
import { createPayloadKeys, rotatePayloadKeys } from '../../lib/codec/payload-keys.ts';
import { readInputText } from '../../lib/input-file.ts';
import { serveAuthority } from '../../lib/pki/authority-endpoint.ts';
import {
  createAuthority, defaultValidDays, issueCertificate, listCertificates, parseIdentityText,
  rotateCertificate, type IssuedFiles,
} from '../../lib/pki/certificates.ts';
import { expiryText } from '../../lib/pki/expiry.ts';
import { createJoinToken } from '../../lib/pki/join-token.ts';
import { keepCurrent } from '../../lib/pki/keep-current.ts';
import {
  createRevocationList, listBytesMax, openRevocationList, packRevocations, revokeCertificates,
} from '../../lib/pki/revocation.ts';
import { readCount, readDurationMs, readEndpoint, readHostName, type Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { unaudited } from '../offer.ts';
import { table, withNotices, type CommandResult } from '../output.ts';
import { addAuthorityCommands } from './keys/cert-authority.ts';
import { authorityDir, collect, currentAuthorityDir, day, type Place } from './keys/cert-place.ts';

interface ClassFlags {
  readonly edge?: boolean;
  readonly core?: boolean;
}

function classOf({ edge, core }: ClassFlags): HostClass | undefined {
  if (edge === true) return 'edge';
  return core === true ? 'core' : undefined;
}

const done = (fields: Record<string, unknown>, lines: readonly string[]): CommandResult =>
  ({ exitCode: exitCodes.ok, fields, lines });

function issuedResult(files: IssuedFiles, verb: string): CommandResult {
  const { certPath, keyPath, caPath, serial, identity, notAfterMs, addresses } = files;
  const name = `${identity.role}/${identity.name}`;
  return done({ identity: name, serial, notAfterMs, addresses, tls: { certPath, keyPath, caPath } },
    [`${verb} ${name}, serial ${serial}, until ${day(notAfterMs)}`, `  ${certPath}`,
      `  ${keyPath}`]);
}

async function init(context: Context, options: Place): Promise<CommandResult> {
  const dir = await authorityDir(context, options);
  const nowMs = context.world.now();
  const { fingerprint, caPath } = await createAuthority({ dir, nowMs });
  const revokedPath = await createRevocationList({ dir, nowMs });
  return done({ dir, fingerprint, caPath, revokedPath },
    [`authority in ${dir}`, `  fingerprint ${fingerprint}`]);
}

async function issue(context: Context, text: string, options: Place & ClassFlags & {
  readonly address: readonly string[]; readonly days: string; readonly out?: string;
}): Promise<CommandResult> {
  const validDays = readCount({ text: options.days, option: '--days', min: 1, max: 825 });
  const identity = { ...parseIdentityText(text), hostClass: classOf(options) };
  if (identity.hostClass !== undefined && identity.role !== 'host') {
    throw new CodedError('input/invalid', `--${identity.hostClass} is for host/NAME, not ${text}`);
  }
  const dir = await authorityDir(context, options);
  const files = await issueCertificate({
    dir, identity, addresses: options.address, validDays,
    nowMs: context.world.now(),
    ...(options.out === undefined ? {}
      : { outDir: resolve(context.world.workingDirectory, options.out) }),
  });
  return issuedResult(files, 'issued');
}

async function rotate(
  context: Context, text: string, options: Place & { readonly out?: string },
): Promise<CommandResult> {
  const files = await rotateCertificate({
    dir: await authorityDir(context, options), identity: parseIdentityText(text),
    nowMs: context.world.now(),
    ...(options.out === undefined ? {}
      : { outDir: resolve(context.world.workingDirectory, options.out) }),
  });
  const result = issuedResult(files, 'rotated');
  return { ...result, lines: [...result.lines,
    '  the old one stays valid; revoke it by its serial once every process shows the new one'] };
}

async function publishList(context: Context, path: string): Promise<boolean> {
  const text = readInputText(path, { bytesMax: listBytesMax });
  return (await context.backend.ledger()).publishRevocations(packRevocations(text));
}

async function publish(context: Context, file: string): Promise<CommandResult> {
  const path = resolve(context.world.workingDirectory, file);
  const isNew = await publishList(context, path);
  return done({ path, isNew }, [isNew
    ? 'the ledger distributes the list: revoked certificates are refused everywhere within seconds'
    : 'the ledger had this list already, or a newer one']);
}

async function revoke(context: Context, text: string, options: Place & { readonly reason: string }):
Promise<CommandResult> {
  const of = text.includes('/') ? { identity: text } : { serial: text };
  if ('identity' in of) parseIdentityText(text);
  const dir = await currentAuthorityDir(context, options);
  const serials = await revokeCertificates({
    dir, of, reason: options.reason, nowMs: context.world.now() });
  const path = join(dir, 'revoked.json');
  // The authority's machine need not reach a ledger: what is revoked stays so.
  const share = async () =>
    shareRevocations({ dir, ledger: await context.backend.ledger(), nowMs: context.world.now() });
  const problem = await share().then(() => null, (error: unknown) =>
    (error instanceof CodedError ? `${error.code}: ${error.detail}` : String(error)));
  return done({ revoked: serials, isPublished: problem === null, problem }, [
    ...serials.length === 0 ? ['already revoked'] : serials.map((serial) => `revoked ${serial}`),
    ...problem === null ? ['  the ledger distributes this: refused everywhere within seconds']
      : [`  the ledger did not receive the list (${problem});`,
        `  until then the certificate still works; on a machine that reaches the ledger, run `
        + `\`novacron cert publish ${path}\``],
  ]);
}

async function list(context: Context, options: Place): Promise<CommandResult> {
  const dir = await currentAuthorityDir(context, options);
  const nowMs = context.world.now();
  const path = await createRevocationList({ dir, nowMs });
  const revoked = openRevocationList({ path, caPath: join(dir, 'ca.pem') });
  const stateOf = (serial: string, notAfterMs: number): string =>
    revoked.isRevoked(serial) ? 'revoked' : notAfterMs < nowMs ? 'expired' : 'valid';
  const certificates = (await listCertificates(dir)).map((one) => ({
    serial: one.serial, identity: identityUri(one.identity).replace('novacron://', ''),
    state: stateOf(one.serial, one.notAfterMs), notAfterMs: one.notAfterMs,
    addresses: one.addresses, hostClass: one.identity.hostClass ?? null }));
  return done({ certificates }, table(['IDENTITY', 'STATE', 'UNTIL', 'SERIAL', 'ADDRESSES'],
    certificates.map((one) => [one.identity, one.state, day(one.notAfterMs), one.serial,
      one.addresses.join(' ')])));
}

async function joinToken(context: Context, hostText: string, options: Place & ClassFlags & {
  readonly endpoint: string; readonly address: readonly string[]; readonly valid: string;
}): Promise<CommandResult> {
  const host = readHostName(hostText);
  const { token, expiresAtMs } = await createJoinToken({
    dir: await authorityDir(context, options), host, addresses: options.address,
    endpoint: readEndpoint({ text: options.endpoint, option: '--endpoint' }),
    nowMs: context.world.now(), hostClass: classOf(options),
    validMs: readDurationMs({ text: options.valid, option: '--valid', bareUnit: 's' }),
  });
  return done({ host, token, expiresAtMs }, [token]);
}

async function serve(
  context: Context, options: Place & { readonly listen: string },
): Promise<CommandResult> {
  const { world } = context;
  const dir = await authorityDir(context, options);
  const { address, port } = readEndpoint({ text: options.listen, option: '--listen' });
  let enrolledCount = 0;
  const server = await serveAuthority({ dir, address, port, now: world.now,
    onIssued: (kind, { identity: { role, name } }) => {
      if (kind !== 'renew') enrolledCount += 1;
      world.stderr.write(kind === 'renew' ? `renewed ${role}/${name}\n` : 'a host has joined\n');
    } });
  world.stderr.write(`enrolment endpoint on ${address}:${server.port}; Ctrl-C ends it\n`);
  await world.interrupted;
  await server.close();
  const joined = `${enrolledCount} ${enrolledCount === 1 ? 'host' : 'hosts'} joined`;
  return done({ address, port: server.port, enrolledCount }, [joined]);
}

async function renew(context: Context): Promise<CommandResult> {
  const { authority: endpoint, tls: material } = await context.backend.config();
  if (endpoint === undefined) {
    throw new CodedError('input/invalid', "the configuration does not name the authority's "
      + 'endpoint; add "authority": { "address": "198.18.0.5", "port": 7440 }');
  }
  const nowMs = context.world.now();
  const { isRenewed, serial, notAfterMs, hasNewRoots, problem } =
    await keepCurrent({ endpoint, material }, nowMs);
  return withNotices(done({ isRenewed, serial, notAfterMs, hasNewRoots }, [
    ...hasNewRoots ? [`${material.caPath} has the authority's present roots now`] : [],
    `${material.certPath} ${isRenewed ? 'was renewed and' : 'is not due yet; it'} ${
      expiryText({ notAfterMs }, nowMs)}`,
  ]), problem === null ? [] : [`the authority's roots were not checked: ${problem}`]);
}

async function payloadKeys(
  context: Context, file: string, { rotate: adds }: { readonly rotate: boolean },
): Promise<CommandResult> {
  const path = resolve(context.world.workingDirectory, file);
  const keyId = await (adds ? rotatePayloadKeys : createPayloadKeys)(path, context.world.now());
  return done({ path, keyId }, [`${keyId} encrypts`, `  ${path}`]);
}

export function addCertCommands(program: Command, context: Context): void {
  const { act } = context;
  const cert = program.command('cert').description(
    'certificates: issue, renew, rotate, revoke, join tokens');
  const dir = ['--dir <dir>', 'directory of the authority'] as const;
  const address = ['--address <address>', 'IP address or DNS name to include; repeatable', collect,
    [] as readonly string[]] as const;
  const edge = ['--edge', 'the host can only be an edge host'] as const;
  act(unaudited(cert.command('init'))
    .description('create the authority unless it exists').option(...dir),
    (options: Place) => init(context, options));
  act(cert.command('issue <identity>').description('issue a key and certificate for ROLE/NAME')
    .option(...dir).option(...address).option(...edge)
    .addOption(new Option('--core', 'an edge host may become a core host').conflicts('edge'))
    .option('--days <count>', 'validity in days', String(defaultValidDays))
    .option('--out <dir>', 'output directory; default: that of the authority'),
  (text: string, options: Place & { address: string[]; days: string; out?: string }) =>
    issue(context, text, options));
  act(cert.command('rotate <identity>')
    .description(
      'issue a new key and certificate with the same identity and addresses')
    .option(...dir).option('--out <dir>', 'output directory'),
  (text: string, options: Place & { out?: string }) => rotate(context, text, options));
  act(cert.command('renew').description("renew this operator's certificate if it is due"),
    () => renew(context));
  act(cert.command('revoke <serial-or-identity>').description('revoke certificates immediately')
    .option(...dir).option('--reason <text>', 'reason to record', 'revoked by the operator'),
  (text: string, options: Place & { reason: string }) => revoke(context, text, options));
  act(cert.command('publish <file>')
    .description('send a revocation list to the ledger, which distributes it to all processes'),
  (file: string) => publish(context, file));
  act(unaudited(cert.command('list'))
    .description('list all certificates and their state').option(...dir),
    (options: Place) => list(context, options));
  act(cert.command('payload-keys <file>')
    .description('create the keys that encrypt Temporal payloads; an existing file is kept')
    .option('--rotate', 'add a key that encrypts from now on; older keys still decrypt', false),
  (file: string, options: { rotate: boolean }) => payloadKeys(context, file, options));
  act(cert.command('join-token <host>').description('create a single-use token for `host join`')
    .requiredOption('--endpoint <address:port>', 'address at which the host reaches `cert serve`')
    .option(...dir).option(...address).option(...edge)
    .option('--valid <time>', 'at most 24h', '1h'),
  (name: string, options: Place & { endpoint: string; address: string[]; valid: string }) =>
    joinToken(context, name, options));
  addAuthorityCommands(cert, context);
  act(cert.command('serve').description('serve enrolment and renewal until Ctrl-C')
    .requiredOption('--listen <address:port>', 'management address').option(...dir),
  (options: Place & { listen: string }) => serve(context, options));
}
