/**
 * The runner's local socket, through which an operator inspects and stops VMs while Temporal or the
 * ledger is down. It parses requests and passes them to `LocalHostOperations`, which enforces the
 * ownership rules. Protocol and limits: client/host-socket.ts. Access: mode 0600, for the runner's
 * user and root.
 */
import { chmod, mkdir } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import type { Socket } from 'node:net';
import { dirname, join } from 'node:path';
import type { Duplex } from 'node:stream';
import type { Logger } from 'pino';
import { z } from 'zod';
import { CodedError, failureReport, readFailure } from '../../contracts/failures.ts';
import type { FunctionActivities } from '../../contracts/functions/function.ts';
import { vmName } from '../../contracts/identity.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { VmRunState } from '../../contracts/runner.ts';
import type { HostRead } from '../../contracts/status/host-reads.ts';
import { consoleProtocol, localLineBytesMax, localRequest } from '../../client/host-socket.ts';
import type {
  GuestShutdown, ImageRequest, LocalBaseline, LocalProfile, LocalRequest, LocalStatus, LocalVm,
  LocalVmFiles,
} from '../../client/host-socket.ts';
import { encodeLine, readMessage } from '../../lib/rpc/exchange.ts';
import type { HostConfig } from '../config.ts';
import { listenPrivately } from '../private-socket.ts';
import type { SidePeers } from './migration/peer-link.ts';

/** Each open console holds one. */
const connectionCountMax = 256;
/** A client that connects and sends nothing is disconnected after this. */
const requestTimeoutMs = 5_000;
const keepAliveMs = 30_000;

export const localSocketOf = ({ runtimeDir }: Pick<HostConfig, 'runtimeDir'>): string =>
  join(runtimeDir, 'host.sock');

/** The operations of the socket; the runner implements them. */
export interface LocalHostOperations extends Pick<FunctionActivities, 'invokeFunction'> {
  listVms(): Promise<readonly LocalVm[]>;
  status(): Promise<LocalStatus>;
  /** Makes the runner refuse new migrations and exit when its open ones have ended. */
  finish(): Promise<void>;
  /** Powers all guests down for a reboot of the host. */
  shutdown(graceMs: number): Promise<readonly GuestShutdown[]>;
  /**
   * Power button, then after `graceMs` the end of the VMM. Failures: vm/unknown, migration/open.
   * Works without the ledger: it only ever stops.
   */
  stopVm(input: { readonly vm: VmName; readonly graceMs: number }): Promise<VmRunState>;
  /** Names the files of a stopped VM that this host owns. */
  vmFiles(input: { readonly vm: VmName }): Promise<LocalVmFiles>;
  /** Gets the key of files that were set aside, and returns its path. Failure: vm/locked. */
  unlockUnclaimed(name: string): Promise<string>;
  /** Samples the runner's main thread, and writes the profile to a file. */
  profile(durationMs: number): Promise<LocalProfile>;
  /** Lists the baselines of VMs that left this host. */
  listBaselines(): Promise<readonly LocalBaseline[]>;
  /** Deletes the baselines of one VM, or of all; returns the bytes freed. */
  clearBaselines(input: { readonly vm: VmName | null }): Promise<number>;
  /** Opens the VM's serial console or screen. Failures: vm/unknown, vm/not-running. */
  openConsole(input: { readonly vm: VmName; readonly screen: boolean }): Promise<Duplex>;
  /** The end of what the VM has printed on this host. */
  consoleHistory(input: { readonly vm: VmName }): Promise<string>;
  readonly changeImages: (request: ImageRequest, socket: Socket) => Promise<unknown>;
  readonly read: (query: HostRead) => Promise<unknown>;
}
type ConsoleOperations =
  Pick<LocalHostOperations, 'openConsole' | 'consoleHistory' | 'read' | 'changeImages'>;

export interface LocalApi {
  readonly socketPath: string;
  close(): Promise<void>;
}

/** True while some process answers on the socket. */
async function isAlive(socketPath: string): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const probe = connect(socketPath);
  probe.once('connect', () => resolve(true));
  probe.once('error', () => resolve(false));
  const alive = await promise;
  probe.destroy();
  return alive;
}

const send = (socket: Socket, answer: object): void => {
  socket.end(encodeLine({ version: 1, ...answer }));
};

/** A query to a terminal. Replaying it would make the terminal type an answer into the guest. */
const terminalQuery = /\x1b\[[?>]?[\d;]*[cn]/g;

async function attach(
  socket: Socket, request: LocalRequest & { op: 'console' }, operations: ConsoleOperations,
): Promise<void> {
  const vm = vmName(request.vm);
  const history = request.history ? await operations.consoleHistory({ vm }) : '';
  const console = await operations.openConsole({ vm, screen: request.screen === true });
  console.once('error', () => socket.destroy());
  // The VMM serves one client at a time, so none may be left behind.
  if (socket.destroyed) return void console.destroy();
  socket.write(encodeLine({ version: 1, ok: true }));
  socket.write(history.replace(terminalQuery, ''));
  console.once('close', () => socket.end());
  socket.once('close', () => console.destroy());
  socket.pipe(console);
  console.pipe(socket);
  socket.resume();
}

/** The requests that the peer port serves too. */
async function performForOperator(
  socket: Socket, request: LocalRequest, operations: ConsoleOperations,
): Promise<void> {
  if (request.op === 'console') return attach(socket, request, operations);
  if (request.op === 'upload' || request.op === 'delete-image') {
    await operations.changeImages(request, socket);
    return send(socket, { ok: true });
  }
  if (request.op !== 'read') {
    throw new CodedError('input/invalid', 'this port serves consoles, reads and images');
  }
  send(socket, { ok: true, answer: await operations.read(request.query) });
}

async function perform(
  { socket, request, operations }:
    { socket: Socket; request: LocalRequest; operations: LocalHostOperations },
): Promise<void> {
  switch (request.op) {
    case 'list': return send(socket, { ok: true, vms: await operations.listVms() });
    case 'status': return send(socket, { ok: true, status: await operations.status() });
    case 'finish': {
      await operations.finish();
      return send(socket, { ok: true });
    }
    case 'shutdown': {
      return send(socket, { ok: true, vms: await operations.shutdown(request.graceMs) });
    }
    case 'stop': {
      const { graceMs } = request;
      const runState = await operations.stopVm({ vm: vmName(request.vm), graceMs });
      return send(socket, { ok: true, runState });
    }
    case 'files': {
      return send(socket, { ok: true, ...await operations.vmFiles({ vm: vmName(request.vm) }) });
    }
    case 'unlock': {
      return send(socket, { ok: true, keyPath: await operations.unlockUnclaimed(request.name) });
    }
    case 'profile': {
      return send(socket, { ok: true, profile: await operations.profile(request.durationMs) });
    }
    case 'baselines': {
      return send(socket, { ok: true, baselines: await operations.listBaselines() });
    }
    case 'clear-baselines': {
      const vm = request.vm === null ? null : vmName(request.vm);
      return send(socket, { ok: true, freedBytes: await operations.clearBaselines({ vm }) });
    }
    case 'invoke': {
      return send(socket, { ok: true, result: await operations.invokeFunction(request) });
    }
    case 'read': case 'upload': case 'delete-image':
    case 'console': return performForOperator(socket, request, operations);
  }
}

function refuse(socket: Socket, error: unknown, logger: Logger): void {
  const known = readFailure(error);
  if (known === null) logger.error({ err: error }, 'local request failed');
  const failure = known ?? failureReport('internal', 'see the log of the runner');
  send(socket, { ok: false, failure });
}

function serve(
  socket: Socket, logger: Logger, answer: (request: LocalRequest) => Promise<void>,
): void {
  readMessage(socket, { timeoutMs: requestTimeoutMs, lineBytesMax: localLineBytesMax })
    .then((message) => {
      const { data: request, error } = localRequest.safeParse(message);
      if (error) throw new CodedError('input/invalid', z.prettifyError(error));
      logger.info({ op: request.op, vm: 'vm' in request ? request.vm : null }, 'local request');
      return answer(request);
    }, (error: unknown) => {
      if (!(error instanceof SyntaxError)) return void socket.destroy();
      throw new CodedError('input/invalid', 'the request is not a line of JSON');
    })
    .catch((error: unknown) => refuse(socket, error, logger));
}

/** Serves operators on the peer port. `operations` is null while the runner starts. */
export function consoleServer(operations: () => ConsoleOperations | null, log: Logger): SidePeers {
  return {
    protocol: consoleProtocol, role: 'operator', connectionCountMax,
    take(socket, operator) {
      const ready = operations();
      if (ready === null) return void socket.destroy();
      socket.setKeepAlive(true, keepAliveMs);
      serve(socket, log.child({ operator }),
        (request) => performForOperator(socket, request, ready));
    },
  };
}

/** Two runners on one runtime directory would fight over the same VMs. Failure: internal. */
export async function requireNoRunner(socketPath: string): Promise<void> {
  if (!await isAlive(socketPath)) return;
  throw new CodedError('internal', `${socketPath}: another runner answers there; stop it first`);
}

/** Opens the socket, 0600. A stale one of a dead runner is replaced. */
export async function serveLocalApi({ socketPath, operations, logger }: {
  readonly socketPath: string; readonly operations: LocalHostOperations; readonly logger: Logger;
}): Promise<LocalApi> {
  await mkdir(dirname(socketPath), { recursive: true, mode: 0o755 });
  await requireNoRunner(socketPath);
  const server = createServer((socket) =>
    serve(socket, logger, (request) => perform({ socket, request, operations })));
  const { close } = await listenPrivately(server, { socketPath, connectionCountMax });
  await chmod(socketPath, 0o600);
  return { socketPath, close };
}
