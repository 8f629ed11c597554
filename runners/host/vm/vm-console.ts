/** The serial console, the screen and the logs of a VM on this host. */
import { once } from 'node:events';
import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { VmLogs } from '../../../contracts/vm-lifecycle.ts';
import { readTail } from '../../hypervisor/durable-file.ts';
import { refuseNamesake } from '../../hypervisor/disk/vm-origin.ts';
import type { HostContext } from '../host-context.ts';

const consoleBytesMax = 64 * 1024;
const qemuLogBytesMax = 16 * 1024;
/** Linux's O_PATH, which Node does not name. */
const pathOnly = 0o10_000_000;

/** The VMM owns the socket's folder, so a link there could lead to a socket of root's. */
export async function connectWithoutLink(path: string): Promise<Socket> {
  const file = await open(path, pathOnly | constants.O_NOFOLLOW);
  try {
    if (!(await file.stat()).isSocket()) throw new Error(`${path} is not a socket`);
    const socket = connect(`/proc/self/fd/${file.fd}`);
    await once(socket, 'connect');
    return socket.on('error', () => socket.destroy());
  } finally {
    await file.close();
  }
}

/** Uses the last known entry, because consoles and logs must work while the ledger is down. */
async function requireOwnOutput(context: HostContext, vm: VmName): Promise<void> {
  const entry = context.replication.lastEntry(vm);
  if (entry !== null) await refuseNamesake(context.hypervisor.paths(vm), entry);
}

export async function connectConsole(
  context: HostContext, { vm, screen }: { readonly vm: VmName; readonly screen: boolean },
): Promise<Socket> {
  const { hypervisor } = context;
  await requireOwnOutput(context, vm);
  const { runState } = await hypervisor.look(vm);
  if (runState !== 'running' && runState !== 'paused') {
    throw new CodedError('vm/not-running', `${vm} is ${runState}`);
  }
  if (screen && !(await hypervisor.spec(vm)).screen) {
    throw new CodedError('input/invalid',
      `${vm} has no screen; add one with \`novacron vm edit ${vm} screen=true --restart\``);
  }
  const { vncSocket, consoleSocket } = hypervisor.paths(vm);
  return connectWithoutLink(screen ? vncSocket : consoleSocket).catch((error: Error) => {
    throw new CodedError('vm/not-running', `${vm} accepts no console: ${error.message}`);
  });
}

export async function readLogs(context: HostContext, vm: VmName): Promise<VmLogs> {
  const { hypervisor } = context;
  await requireOwnOutput(context, vm);
  return {
    console: await hypervisor.consoleTail({ vm, bytesMax: consoleBytesMax }),
    qemu: await readTail(hypervisor.paths(vm).vmmLog, qemuLogBytesMax),
  };
}
