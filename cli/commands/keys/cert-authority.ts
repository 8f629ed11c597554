/** `novacron cert authority …`: replaces the authority's root, and has another vouch for it. */
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Option, type Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import { configPath, layoutOf, readMachine } from '../../../infra/cluster/machine.ts';
import { placesOf } from '../../../lib/control-plane/machine-list.ts';
import { readInputText } from '../../../lib/input-file.ts';
import { readAuthorityKey, tokenOf } from '../../../lib/pki/authority-key.ts';
import { openAuthority } from '../../../lib/pki/certificates.ts';
import { certify, requestCertification } from '../../../lib/pki/intermediate.ts';
import { chainEndMs, readChain } from '../../../lib/pki/parent-chain.ts';
import type { Pkcs11Token } from '../../../lib/pki/pkcs11.ts';
import { beginRotation, moveTo } from '../../../lib/pki/root-rotation.ts';
import { fingerprintOf, newestOf, phaseOf, phases, type Phase } from '../../../lib/pki/roots.ts';
import { laggardsOf, whyNewRootMaySign, type Laggard } from '../../../lib/pki/rotation-progress.ts';
import type { EndpointAddress } from '../../../lib/rpc/authority-wire.ts';
import { readDurationMs, type Context } from '../../context.ts';
import { unaudited } from '../../offer.ts';
import { done, printable, table, type CommandResult } from '../../output.ts';
import { authorityDir, collect, currentAuthorityDir, day, type Place } from './cert-place.ts';

const pollMs = 2_000;
const namedCountMax = 10;

const nextStep: Record<Phase, string[]> = {
  trusting: ['The old root still signs. Give ca.pem to browsers and programs that have a copy,',
    'and then run `novacron cert authority switch`.'],
  reissuing: ['The new root signs, and the old one is still trusted. To end that, run',
    '`novacron cert authority retire`.'],
  settled: [],
};

const uncertified = 'Your own authority has not certified the new root: repeat `request` and '
  + '`certify`.';

async function authoritiesOf(context: Context, dir: string): Promise<readonly EndpointAddress[]> {
  const config = await context.backend.config().catch(() => null);
  const own = config?.certificatesDir === dir ? config.authority : undefined;
  return config && own ? placesOf(dirname(config.tls.caPath), own) ?? [own] : [];
}

const laggards = async (context: Context, dir: string): Promise<Laggard[]> =>
  laggardsOf(dir, await authoritiesOf(context, dir), context.world.now());

async function show(context: Context, place: Place): Promise<CommandResult> {
  const dir = await currentAuthorityDir(context, place);
  const { roots: certificates, caPath } = await openAuthority(dir);
  const roots = await Promise.all(certificates.map(async (root, at) => {
    const [token, chain] = [tokenOf(await readAuthorityKey(dir, root)), readChain(dir, root)];
    return {
      fingerprint: fingerprintOf(root), signs: at === 0, notAfterMs: Date.parse(root.validTo),
      pkcs11: token && { token: token.token, id: token.id },
      parent: chain[0] === undefined ? null
        : { name: chain[0].issuer.replaceAll('\n', ', '), notAfterMs: chainEndMs(chain) },
    };
  }));
  const [phase, waitingFor] = [phaseOf(certificates), await laggards(context, dir)];
  const [old, next] = phase === 'trusting' ? roots : roots.toReversed();
  return done({ phase, caPath, roots, waitingFor },
    ...roots.flatMap(({ fingerprint, signs, notAfterMs, pkcs11, parent }) => [
      `root ${fingerprint}`,
      printable(`  ${signs ? 'signs' : 'is trusted'}, valid until ${day(notAfterMs)}, key in ${
        pkcs11 === null ? 'a file' : `the PKCS#11 token ${pkcs11.token}, id ${pkcs11.id}`}`),
      ...parent === null ? []
        : [printable(`  certified by ${parent.name} until ${day(parent.notAfterMs)}`)]]),
    ...waitingFor.length === 0 ? [] : table(['WAITING FOR', 'SERIAL', 'REASON'],
      waitingFor.map(({ identity, serial, reason }) => [identity, serial ?? '-', reason])),
    ...old?.parent && next?.parent === null ? [uncertified] : [], ...nextStep[phase]);
}

interface RotateFlags extends Place {
  readonly subject?: string;
  readonly replace?: boolean;
  readonly force?: boolean;
  readonly keyInFile?: boolean;
  readonly pkcs11Module?: string;
  readonly pkcs11Token?: string;
  readonly pinFile?: string;
}

/** By default the new key goes where the old one is, so that none leaves a token by mistake. */
async function tokenFor(
  { world }: Context, dir: string, flags: RotateFlags,
): Promise<Pkcs11Token | null> {
  const { pkcs11Module, pkcs11Token: token, pinFile, keyInFile } = flags;
  if ((pkcs11Module ?? token ?? pinFile) === undefined) {
    return keyInFile === true ? null : tokenOf(await readAuthorityKey(dir));
  }
  if (pkcs11Module === undefined || token === undefined || pinFile === undefined) {
    throw new CodedError('input/invalid', 'pass --pkcs11-module, --pkcs11-token and --pin-file');
  }
  const path = (text: string): string => resolve(world.workingDirectory, text);
  return { modulePath: path(pkcs11Module), token, pinPath: path(pinFile) };
}

async function rotate(context: Context, flags: RotateFlags): Promise<CommandResult> {
  const dir = await authorityDir(context, flags);
  const phase = phaseOf((await openAuthority(dir)).roots);
  if (phase === 'reissuing' || (phase === 'trusting' && flags.replace !== true)) {
    throw new CodedError('input/invalid', `a rotation is under way; ${phase === 'trusting'
      ? 'go on with `novacron cert authority switch`, or start again with --replace'
      : 'end it with `novacron cert authority retire`'}`);
  }
  const why = phase === 'trusting' && flags.force !== true
    ? await whyNewRootMaySign(dir, await authoritiesOf(context, dir)) : null;
  if (why !== null) throw new CodedError('input/invalid', `--replace could lock hosts out: ${why}`);
  const token = await tokenFor(context, dir, flags);
  await beginRotation({ dir, token, subject: flags.subject, nowMs: context.world.now() });
  return show(context, flags);
}

interface StepFlags extends Place {
  readonly wait?: string;
  readonly without: readonly string[];
}

async function awaitHolders(context: Context, flags: StepFlags): Promise<void> {
  const { world } = context;
  const untilMs = world.now() + (flags.wait === undefined ? 0
    : readDurationMs({ text: flags.wait, option: '--wait', bareUnit: 's' }));
  const interrupted = world.interrupted.then(() => false);
  for (let said = ''; ;) {
    const names = (await laggards(context, await currentAuthorityDir(context, flags)))
      .filter(({ identity, serial }) =>
        serial === null || !flags.without.some((one) => one === identity || one === serial))
      .map(({ identity }) => identity);
    if (names.length === 0) return;
    const text = `waiting for ${names.slice(0, namedCountMax).join(', ')}${
      names.length > namedCountMax ? ` and ${names.length - namedCountMax} more` : ''}`;
    const goesOn = world.now() < untilMs;
    if (goesOn && text !== said) world.stderr.write(`${said = text}\n`);
    if (!goesOn || !await Promise.race([sleep(pollMs, true), interrupted])) {
      throw new CodedError('certificate/rotation-waits', text);
    }
  }
}

/** After the step, hosts and an authority from an earlier backup would refuse each other. */
async function backUp({ world }: Context, dir: string): Promise<void> {
  const isBelowDir = existsSync(join(dirname(dir), 'etc/machine.json'));
  const layout = layoutOf(isBelowDir ? dirname(dir) : null);
  if (layout.state('authority') !== dir || !existsSync(configPath(layout, 'machine'))) return;
  const { takeBackup } = await import('../../../infra/cluster/backup/take.ts');
  const report = (line: string): void => world.stderr.write(`${line}\n`);
  const { warnings } = await takeBackup(readMachine(layout)!, report);
  for (const warning of warnings) report(`warning: ${warning}`);
}

async function step(context: Context, from: Phase, flags: StepFlags): Promise<CommandResult> {
  const dir = await authorityDir(context, flags);
  const { roots } = await openAuthority(dir);
  if (phases.indexOf(phaseOf(roots)) < phases.indexOf(from)) {
    throw new CodedError('input/invalid', 'first run `novacron cert authority switch`');
  }
  if (phaseOf(roots) === from) {
    await awaitHolders(context, flags);
    await backUp(context, dir);
    await moveTo(dir, from === 'trusting' ? [newestOf(roots), roots[0]] : [roots[0]],
      context.world.now());
  }
  return show(context, flags);
}

export function addAuthorityCommands(cert: Command, context: Context): void {
  const { act, world } = context;
  const authority = cert.command('authority').description('replace or certify the root');
  const command = (name: string, description: string): Command => authority.command(name)
    .description(description).option('--dir <dir>', 'directory of the authority');
  const stepCommand = (name: string, description: string): Command => command(name, description)
    .option('--wait <time>', 'wait so long for holders that are not ready, such as 30m')
    .option('--without <identity-or-serial>', 'do not wait for it; repeatable', collect, []);
  act(unaudited(command('show', 'show the roots, and whom a rotation waits for')),
    (flags: Place) => show(context, flags));
  act(command('rotate', 'begin a rotation: create a new root, which everybody starts to trust')
    .option('--subject <name>', 'its name, such as "O=Example, CN=VMs 2027"')
    .option('--pkcs11-module <file>', 'keep its key in a token of this PKCS#11 library')
    .option('--pkcs11-token <label>', "the token's label")
    .option('--pin-file <file>', "the file with the token's PIN, which the authority must read")
    .addOption(new Option('--key-in-file', 'keep its key in a file, though the old is in a token')
      .conflicts('pkcs11Module'))
    .option('--replace', 'drop the new root of a rotation that has not switched yet')
    .option('--force', 'with --replace: although hosts that use that root must then join again'),
  (flags: RotateFlags) => rotate(context, flags));
  act(stepCommand('switch', 'sign with the new root, once every holder trusts it'),
    (flags: StepFlags) => step(context, 'trusting', flags));
  act(stepCommand('retire', 'stop trusting the old root, once every holder has a new certificate'),
    (flags: StepFlags) => step(context, 'reissuing', flags));
  act(unaudited(command('request', 'print the newest root as a request to your own authority')),
    async (flags: Place) => {
      const requestPem = await requestCertification(await authorityDir(context, flags));
      return done({ requestPem }, ...requestPem.trimEnd().split('\n'));
    });
  act(command('certify <file>', 'install the signed request, with the intermediates above it'),
    async (file: string, flags: Place) => {
      const where = resolve(world.workingDirectory, file);
      const dir = await authorityDir(context, flags);
      await certify({ dir, where, pem: readInputText(where), nowMs: world.now() });
      return show(context, flags);
    });
}
