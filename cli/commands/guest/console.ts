/** `novacron vm console`: a VM's serial console in this terminal, or its screen on a local port. */
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { Option, type Command } from 'commander';
import { failureOfError } from '../../../client/failure-of-error.ts';
import type { ConsoleOptions } from '../../../client/host-socket.ts';
import { readEntry } from '../../../client/vms.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { absolutePath } from '../../../lib/input-file.ts';
import { readCount } from '../../context.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { printable, type CommandResult } from '../../output.ts';

const open = async (context: Context, vm: string, options?: ConsoleOptions) =>
  (await import('../../../client/console/open-console.ts')).openConsole(context, vm, options);

async function serial(context: Context, vm: string): Promise<CommandResult> {
  const { host, stream } = await open(context, vm);
  context.world.stderr.write(`console of ${vm} on ${host}; Ctrl-] leaves it\n`);
  const ended = await context.world.joinConsole(stream);
  const hasMoved = ended === 'vm-ended'
    && await readEntry(context, vm).then(({ owner }) => (owner ?? host) !== host, () => false);
  return hasMoved ? serial(context, vm) : { exitCode: exitCodes.ok, fields: { vm, host, ended },
    lines: [ended === 'vm-ended' ? 'the console was closed by the host' : 'left'] };
}

/** Connects a viewer to the host that has the VM now. */
async function relay(context: Context, vm: string, viewer: Socket): Promise<void> {
  viewer.setNoDelay().on('error', () => viewer.destroy());
  try {
    const { host, stream } = await open(context, vm, { screen: true });
    if (viewer.destroyed) return void stream.destroy();
    context.world.stderr.write(`a viewer is connected to ${vm} on ${host}\n`);
    viewer.once('close', () => stream.destroy());
    viewer.pipe(stream.once('close', () => viewer.destroy())).pipe(viewer);
  } catch (error) {
    viewer.destroy();
    const { message, detail } = failureOfError(error);
    context.world.stderr.write(`${printable(`${message}: ${detail}`)}\n`);
  }
}

async function screen(context: Context, vm: string, listen: string): Promise<CommandResult> {
  const { world } = context;
  const place = listen.includes('/') ? { path: absolutePath(listen, world.workingDirectory) } : {
    host: '127.0.0.1', port: readCount({ text: listen, option: '--listen', min: 0, max: 65_535 }) };
  // A VM without a screen is refused before anyone starts a viewer.
  (await open(context, vm, { screen: true })).stream.destroy();
  const { interrupted } = world;
  const server = createServer((viewer) => void relay(context, vm, viewer));
  const umask = process.umask(0o077);
  server.listen(place);
  process.umask(umask);
  await once(server, 'listening').catch((error: Error) => {
    throw new CodedError('input/invalid', `--listen: ${error.message}`);
  });
  const address = place.path ?? `${place.host}:${(server.address() as AddressInfo).port}`;
  world.stderr.write(`screen of ${vm}: point a VNC viewer at ${address}; Ctrl-C ends it\n`);
  await interrupted;
  server.close();
  return { exitCode: exitCodes.ok, fields: { vm, address }, lines: ['left'] };
}

export function addConsoleCommand(vm: Command, context: Context): void {
  context.act(vm.command('console <vm>').description("attach to a VM's serial console or screen")
    .option('--vnc', 'serve its screen to VNC viewers on this machine')
    .addOption(new Option('--listen <port-or-path>',
      'loopback port, or path of a private socket, for --vnc; default: a free port')
      .implies({ vnc: true })),
  (name: string, { vnc, listen = '0' }: { vnc?: boolean; listen?: string }) =>
    (vnc ? screen(context, name, listen) : serial(context, name)));
}
