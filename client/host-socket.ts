/**
 * Protocol and client of a host runner's local socket, for `novacron-host` and `novacron vm
 * console`. It works without Temporal. The server is in runners/host.
 *
 * Each connection carries one JSON line of request and one of reply. After its reply, `console`
 * carries the raw bytes of the serial console, or of VNC, both ways until either side closes.
 * `upload` carries the image's bytes, which are answered by lines of progress and a second reply.
 */
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { z } from 'zod';
import { CodedError, isFailureCode } from '../contracts/failures.ts';
import {
  functionInput, functionLimits, functionName, functionResult,
} from '../contracts/functions/function.ts';
import { isVmName } from '../contracts/identity.ts';
import type { VmName } from '../contracts/identity.ts';
import { vmSpec } from '../contracts/runner.ts';
import { hostRead, readAnswerBytesMax, type HostRead } from '../contracts/status/host-reads.ts';
import { imageUpload } from '../contracts/status/inventory.ts';
import { encodeLine, readMessage } from '../lib/rpc/exchange.ts';
import { FrameError } from '../lib/rpc/frames.ts';

/** The longest line is a function's output with every character escaped. */
export const localLineBytesMax = 512 * 1024;
/** Only `stop`, `shutdown`, `invoke` and `profile` wait; other requests return at once. */
const answerTimeoutMs = 5_000;
const stopTimeoutMs = 10 * 60_000;
export const profileMsMax = 5 * 60_000;

/** ALPN name on the peer port, which serves an operator only consoles, reads and images. */
export const consoleProtocol = 'novacron-console';

/** File in a runner's runtimeDir that keeps guests off after `shutdown`. */
export const shutdownFlagName = 'shutdown';

const vm = z.string().refine(
  isVmName, "1 to 40 of a-z, 0-9 and '-', starting with a letter");
/** A folder in `vms/.unclaimed`. */
export const unclaimedName = /^[a-z][a-z0-9-]{0,39}\.\d{1,16}$/;
/** Requests of the local socket. */
export const localRequest = z.discriminatedUnion('op', [
  z.strictObject({ version: z.literal(1), op: z.literal('list') }),
  z.strictObject({ version: z.literal(1), op: z.literal('status') }),
  /** Accepts no new migrations and exits when the running ones have ended. */
  z.strictObject({ version: z.literal(1), op: z.literal('finish') }),
  z.strictObject({
    version: z.literal(1), op: z.literal('console'), vm,
    /** Begins with the end of the console's log. */
    history: z.literal(true).optional(),
    /** The screen, by VNC, in place of the serial console. */
    screen: z.literal(true).optional(),
  }),
  z.strictObject({ version: z.literal(1), op: z.literal('read'), query: hostRead }),
  imageUpload.extend({ version: z.literal(1), op: z.literal('upload') }),
  z.strictObject({ version: z.literal(1), op: z.literal('delete-image'), path: z.string() }),
  z.strictObject({ version: z.literal(1), op: z.literal('files'), vm }),
  z.strictObject({
    version: z.literal(1), op: z.literal('unlock'), name: z.string().regex(unclaimedName),
  }),
  z.strictObject({ version: z.literal(1), op: z.literal('baselines') }),
  z.strictObject({
    version: z.literal(1), op: z.literal('profile'), durationMs: z.int().min(1).max(profileMsMax),
  }),
  z.strictObject({
    version: z.literal(1), op: z.literal('invoke'), name: functionName, input: functionInput,
  }),
  z.strictObject({
    version: z.literal(1), op: z.literal('clear-baselines'),
    /** Null: of all VMs. */
    vm: vm.nullable(),
  }),
  z.strictObject({
    version: z.literal(1), op: z.literal('stop'), vm,
    /** How long the guest may take to shut down before its VMM is ended, ms; 0 ends it at once. */
    graceMs: z.int().min(0).max(stopTimeoutMs),
  }),
  /** Powers all guests down for a reboot; they stay wanted and boot again afterwards. */
  z.strictObject({
    version: z.literal(1), op: z.literal('shutdown'), graceMs: z.int().min(0).max(stopTimeoutMs),
  }),
]);
export type LocalRequest = z.infer<typeof localRequest>;
export type ImageRequest = Extract<LocalRequest, { op: 'upload' | 'delete-image' }>;

/** One VM as its host sees it. */
export const localVm = z.strictObject({
  name: z.string(),
  runState: z.enum(['absent', 'starting', 'incoming', 'running', 'paused', 'stopped', 'failed']),
  vmmPid: z.int().nullable(),
  incarnation: z.string().nullable(),
  memoryBytes: z.int(),
  vcpuCount: z.int(),
});
export type LocalVm = z.infer<typeof localVm>;

/** The runner's own status. */
export const localStatus = z.strictObject({
  host: z.string(),
  pid: z.int(),
  startedAtMs: z.number(),
  /** Named checks, 'ok' or what is wrong: temporal, ledger, …. */
  checks: z.record(z.string(), z.string()),
  openMigrations: z.array(z.string()),
  finishing: z.boolean().default(false),
  /** This host's gossip view of the others; empty without gossip. */
  heardHosts: z.array(z.strictObject({
    host: z.string(), isUp: z.boolean(),
    room: z.strictObject({
      memoryFreeBytes: z.int(), coreCount: z.int(), load: z.number(), ageMs: z.number(),
    }).nullable(),
  })).default([]),
});
export type LocalStatus = z.infer<typeof localStatus>;

/** The baseline kept of a VM that left this host. */
export const localBaseline = z.strictObject({
  vm: z.string(),
  memoryBytes: z.int(),
  diskBytes: z.int(),
  keptAtMs: z.number(),
});
export type LocalBaseline = z.infer<typeof localBaseline>;

/** A stopped VM with the paths of its files. Each start changes `incarnation`. */
const localVmFiles = z.strictObject({
  spec: vmSpec, incarnation: z.string().nullable(), files: z.record(z.string(), z.string()),
  /** The disks are encrypted: the file with their key, and the user who may open them. */
  encryption: z.strictObject({ keyPath: z.string(), uid: z.int() }).optional(),
});
export type LocalVmFiles = z.infer<typeof localVmFiles>;

/** `killed`: the guest did not power off in time. */
const guestShutdown = z.strictObject({
  vm: z.string(), result: z.enum(['powered-off', 'killed', 'not-running', 'failed']),
});
export type GuestShutdown = z.infer<typeof guestShutdown>;

const localProfile = z.strictObject({
  path: z.string(), heapUsedBytes: z.int(), heapLimitBytes: z.int(), residentBytes: z.int(),
  /** Those with the greatest share of the samples. */
  functions: z.array(z.strictObject({ name: z.string(), share: z.number() })),
});
export type LocalProfile = z.infer<typeof localProfile>;

const failureAnswer = z.strictObject({
  version: z.literal(1), ok: z.literal(false),
  failure: z.looseObject({ code: z.string().refine(isFailureCode), detail: z.string() }),
});
const agreed = z.strictObject({ version: z.literal(1), ok: z.literal(true) });
const answerOf = {
  finish: agreed, console: agreed, upload: agreed, 'delete-image': agreed,
  list: z.strictObject({ version: z.literal(1), ok: z.literal(true), vms: z.array(localVm) }),
  status: z.strictObject({ version: z.literal(1), ok: z.literal(true), status: localStatus }),
  stop: z.strictObject({ version: z.literal(1), ok: z.literal(true),
    runState: localVm.shape.runState }),
  shutdown: z.strictObject({ version: z.literal(1), ok: z.literal(true),
    vms: z.array(guestShutdown) }),
  read: z.strictObject({ version: z.literal(1), ok: z.literal(true), answer: z.unknown() }),
  unlock: agreed.extend({ keyPath: z.string() }),
  profile: agreed.extend({ profile: localProfile }),
  files: localVmFiles.extend({ version: z.literal(1), ok: z.literal(true) }),
  baselines: z.strictObject({ version: z.literal(1), ok: z.literal(true),
    baselines: z.array(localBaseline) }),
  invoke: z.strictObject({ version: z.literal(1), ok: z.literal(true), result: functionResult }),
  'clear-baselines': z.strictObject({ version: z.literal(1), ok: z.literal(true),
    freedBytes: z.int() }),
} as const;
export type LocalAnswer<Op extends LocalRequest['op']> = z.infer<(typeof answerOf)[Op]>;

function refusalOfSocket(error: NodeJS.ErrnoException, socketPath: string): CodedError {
  if (error instanceof FrameError || error instanceof SyntaxError) {
    return new CodedError('internal', `${socketPath}: invalid answer: ${error.message}`, error);
  }
  const why = error.code === 'ENOENT' ? 'no such socket: is the runner running on this machine?'
    : error.code === 'ECONNREFUSED' ? 'the runner has stopped'
      : error.code === 'EACCES' ? 'only the user of the runner and root may use it'
        : error instanceof CodedError ? error.detail : error.message;
  return new CodedError('host/unreachable', `${socketPath}: ${why}`, error);
}

async function exchange<Op extends LocalRequest['op']>(
  socket: Socket, socketPath: string, request: LocalRequest & { op: Op }, timeoutMs: number,
): Promise<LocalAnswer<Op>> {
  socket.write(encodeLine(request));
  const lineBytesMax = request.op === 'read' ? readAnswerBytesMax : localLineBytesMax;
  const value = await readMessage(socket, { timeoutMs, lineBytesMax })
    .catch((error: Error) => { throw refusalOfSocket(error, socketPath); });
  const refused = failureAnswer.safeParse(value);
  if (refused.success) {
    throw new CodedError(refused.data.failure.code, refused.data.failure.detail);
  }
  return answerOf[request.op].parse(value) as LocalAnswer<Op>;
}

/** Sends a request to this host's runner. Throws `host/unreachable` or the operation's failure. */
export async function askHost<Op extends Exclude<LocalRequest['op'], 'console'>>(
  { socketPath, request }: {
    readonly socketPath: string; readonly request: LocalRequest & { readonly op: Op };
  },
): Promise<LocalAnswer<Op>> {
  const timeoutMs = request.op === 'stop' || request.op === 'profile' ? stopTimeoutMs
    : request.op === 'shutdown' ? 3 * stopTimeoutMs
      : request.op === 'invoke' ? 2 * functionLimits.timeoutMsMax : answerTimeoutMs;
  const socket = connect(socketPath);
  return exchange<Op>(socket, socketPath, request, timeoutMs).finally(() => socket.destroy());
}

/** Sends a read on a connection to `host`. Throws `host/unreachable` or the read's failure. */
export async function readFromHost(
  socket: Socket, host: string, query: HostRead,
): Promise<unknown> {
  const request = { version: 1, op: 'read', query } as const;
  return (await exchange<'read'>(socket, host, request, answerTimeoutMs)).answer;
}

export const requestImageChange = (
  socket: Socket, host: string, request: ImageRequest,
): Promise<unknown> => exchange(socket, host, request, answerTimeoutMs);

const uploadReply = z.union([agreed, failureAnswer]);

/** Listens while another reader drives the socket. Null if it closes without a second reply. */
export async function lastReplyToUpload(
  socket: Socket,
): Promise<z.infer<typeof uploadReply> | null> {
  let line = Buffer.alloc(0);
  socket.on('data', (chunk: Buffer) => {
    const lines = Buffer.concat([line, chunk]).subarray(-localLineBytesMax);
    line = lines.subarray(lines.lastIndexOf('\n', -2) + 1);
  });
  await new Promise((resolve) => { socket.once('close', resolve); });
  try {
    return uploadReply.parse(JSON.parse(line.toString()));
  } catch {
    return null;
  }
}

export type ConsoleOptions = Pick<LocalRequest & { op: 'console' }, 'history' | 'screen'>;

/** Returns a paused stream. With a `socket`, `socketPath` only names it in errors. */
export async function openConsoleStream(
  { vm: name, socketPath, socket = connect(socketPath) }:
    { socketPath: string; socket?: Socket; vm: VmName },
  options: ConsoleOptions = {},
): Promise<Socket> {
  const request = { version: 1, op: 'console', vm: name, ...options } as const;
  try {
    await exchange(socket, socketPath, request, answerTimeoutMs);
  } catch (error) {
    socket.destroy();
    throw error;
  }
  return socket;
}

/** Ctrl-], as in telnet: detaches from the console and leaves the VM running. */
export const consoleEscapeByte = 0x1d;

export type ConsoleEnd = 'escape' | 'vm-ended' | 'input-ended';

/** Attaches a terminal, or a pair of pipes, to an open console and returns why that ended. */
export async function attachConsole(socket: Socket, { stdin, stdout }: {
  readonly stdin: Readable & { isTTY?: boolean; setRawMode?: (isRaw: boolean) => unknown };
  readonly stdout: NodeJS.WritableStream;
}): Promise<ConsoleEnd> {
  const { promise, resolve } = Promise.withResolvers<ConsoleEnd>();
  const onInput = (chunk: Buffer | string): void => {
    const data = typeof chunk === 'string' ? Buffer.from(chunk) : chunk;
    const escape = data.indexOf(consoleEscapeByte);
    socket.write(escape < 0 ? data : data.subarray(0, escape));
    if (escape >= 0) resolve('escape');
  };
  const onEnd = (): void => resolve('input-ended');
  if (socket.destroyed) resolve('vm-ended');
  socket.on('data', (chunk: Buffer) => stdout.write(chunk))
    .once('close', () => resolve('vm-ended')).resume();
  if (stdin.isTTY) stdin.setRawMode?.(true);
  stdin.on('data', onInput).once('end', onEnd).resume();
  try {
    return await promise;
  } finally {
    stdin.off('data', onInput).off('end', onEnd).pause();
    if (stdin.isTTY) stdin.setRawMode?.(false);
    socket.destroy();
  }
}
