/** `novacron login` and `novacron logout`. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { Option, type Command } from 'commander';
import type { Server } from '../../../infra/cluster/login.ts';
import { configPath, layoutOf, readMachine, type Machine } from '../../../infra/cluster/machine.ts';
import type { Context, World } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { unaudited } from '../../offer.ts';
import { printable, type CommandResult } from '../../output.ts';
import { timeText } from './time-text.ts';

// These load Temporal's client, which takes half a second.
const load = async () => ({
  ...await import('../../../infra/cluster/login.ts'),
  ...await import('../../../infra/cluster/device-login.ts'),
  ...await import('../../../client/operator-config.ts'),
});

const methods = ['sso', 'token'] as const;
type Method = (typeof methods)[number];

interface Options {
  readonly method?: Method;
  readonly ca?: string;
  readonly dir?: string;
  readonly valid: string;
}

/** A machine that was set up by hand logs in like any other computer. */
function machineAt(dir: string | undefined): Machine | null {
  const layout = layoutOf(dir ?? null);
  return existsSync(configPath(layout, 'machine')) ? readMachine(layout) : null;
}

/** A script that pipes a token in keeps working when single sign-on is set up. */
async function defaultMethod(world: World, server: Server): Promise<Method> {
  const { offersDeviceFlow } = await load();
  return world.isInputTerminal && await offersDeviceFlow(server) ? 'sso' : 'token';
}

async function obtainToken(world: World, server: Server, method: Method): Promise<string> {
  if (method === 'token') {
    return (await world.readSecret(`An admin's API token for ${server.url}: `)).trim();
  }
  const { startDeviceFlow, awaitApproval } = await load();
  const code = await startDeviceFlow(server);
  world.stderr.write(`Open ${printable(code.verificationUrl)} in a browser, and approve the code `
    + `${printable(code.userCode)}\nWaiting until ${timeText(code.expiresAtMs)}; Ctrl-C stops.\n`);
  return awaitApproval(server, code, world.sleep);
}

async function login(
  { world }: Context, url: string | undefined, { method, ca, dir, valid }: Options,
): Promise<CommandResult> {
  const { serverOf, logIn, loginConfigPath, findConfigPath } = await load();
  const { environment, workingDirectory } = world;
  const machine = machineAt(dir && resolve(workingDirectory, dir));
  const server = serverOf(machine, url, ca && resolve(workingDirectory, ca));
  const token = await obtainToken(world, server, method ?? await defaultMethod(world, server));
  const path = loginConfigPath(environment);
  const { name, user, expiresAtMs } = await logIn({ path, server, machine, token, valid });
  const inUse = findConfigPath({ flag: null, environment, workingDirectory });
  return {
    exitCode: exitCodes.ok,
    fields: {
      identity: `operator/${name}`, user, expiresAtMs, apiUrl: server.url, configPath: path },
    lines: [`Logged in to ${server.url} as ${user} until ${timeText(expiresAtMs)}.`,
      ...inUse === path ? [] : [`Commands read ${inUse} first; pass --config ${path}.`]],
  };
}

async function logout({ world }: Context): Promise<CommandResult> {
  const { logOut, loginConfigPath } = await load();
  const ended = await logOut(loginConfigPath(world.environment));
  const problem = ended?.problem ?? null;
  return {
    exitCode: problem === null ? exitCodes.ok : exitCodes.unreachable,
    fields: { changed: ended !== null, problem },
    lines: ended === null ? ['You are not logged in.'] : problem === null ? ['Logged out.'] : [
      `The login's key is deleted, but its certificate may not be revoked: ${problem}`,
      'If the key may have been copied, have an admin run `novacron session end`.'],
  };
}

export function addLoginCommands(program: Command, context: Context): void {
  context.act(unaudited(program.command('login [url]'))
    .description('use the CLI here as an admin, by single sign-on or with an API token')
    .addOption(new Option('--method <method>',
      'default: sso at a terminal if the server offers it, else a token from stdin')
      .choices(methods))
    .option('--valid <time>', 'time until the login ends, at most 7d, or 12h with sso', '12h')
    .option('--ca <file>', "authority of the server's certificate; default: that of this host")
    .option('--dir <dir>', 'as given to `join`'),
  (url: string | undefined, options: Options) => login(context, url, options));
  context.act(unaudited(program.command('logout'))
    .description('revoke the login and delete its files'),
    () => logout(context));
}
