/** A client of the QEMU guest agent. The guest is untrusted: replies are bounded and checked. */
import { randomInt } from 'node:crypto';
import { connect } from 'node:net';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import { commandTimeoutMsDefault, type CommandOptions } from './client.ts';
import { LineReader, lineBytesMax } from './line-reader.ts';

export type AgentOptions<T> = Omit<CommandOptions<T>, 'outOfBand' | 'mayBlock'> & {
  /** Of all that the guest sends, stale replies included. */
  readonly bytesMax?: number;
};

const message = z.object({
  return: z.unknown().optional(), error: z.object({ desc: z.string() }).optional() });
/** Not valid in UTF-8: it resets the agent's parser, and precedes its reply to the handshake. */
const delimiter = 0xff;
/** Each is parsed on the runner's main thread. */
const lineCountMax = 1_000;

/** The last call on each socket; the channel serves one client at a time. */
const lastCalls = new Map<string, Promise<unknown>>();

/** Runs one command. `timeoutMs` covers the handshake, and again the command. */
export async function askGuestAgent<T = unknown>(
  socketPath: string, command: string, options: AgentOptions<T> = {},
): Promise<T> {
  const ask = (): Promise<unknown> => exchange(socketPath, command, options);
  const call = (lastCalls.get(socketPath) ?? Promise.resolve()).then(ask, ask);
  lastCalls.set(socketPath, call);
  const answer = await call.finally(() => {
    if (lastCalls.get(socketPath) === call) lastCalls.delete(socketPath);
  });
  if (options.reply === undefined) return answer as T;
  const parsed = options.reply.safeParse(answer);
  if (parsed.success) return parsed.data;
  const issues = parsed.error.issues.slice(0, 1);
  throw new CodedError('vm/agent', `${command}: ${z.prettifyError({ issues })}`);
}

function parseLine(line: string): z.infer<typeof message> | null {
  try {
    return message.parse(JSON.parse(line));
  } catch {
    return null;
  }
}

/** The channel may hold stale replies, so the command waits for the echo of a random number. */
function exchange(
  socketPath: string, command: string, options: AgentOptions<unknown>,
): Promise<unknown> {
  const { timeoutMs = commandTimeoutMsDefault, arguments: args = {} } = options;
  const { promise, resolve, reject } = Promise.withResolvers<unknown>();
  const fail = (why: string): void => reject(new CodedError('vm/agent', `${command}: ${why}`));
  const timer = setTimeout(() => fail(`no answer in ${timeoutMs} ms`), timeoutMs);
  const socket = connect(socketPath);
  const send = (execute: string, values: object): void => {
    socket.write(`${JSON.stringify({ execute, arguments: values })}\n`);
  };
  const id = randomInt(2 ** 47);
  let isInSync = false;
  const { bytesMax = lineBytesMax } = options;
  let [linesLeft, bytesLeft] = [lineCountMax, bytesMax];
  const reader = new LineReader((line) => {
    if ((linesLeft -= 1) < 0) return;
    if (isInSync) {
      const reply = parseLine(line);
      if (reply === null) fail('the reply is not JSON');
      else if (reply.error === undefined) resolve(reply.return);
      else fail(reply.error.desc.slice(0, 300));
    } else if (parseLine(line.split('\uFFFD').at(-1) ?? '')?.return === id) {
      isInSync = true;
      timer.refresh();
      send(command, args);
    }
  }, lineBytesMax);
  socket.on('data', (chunk) => {
    bytesLeft -= chunk.length;
    if (bytesLeft < 0 || !reader.push(chunk) || linesLeft < 0) {
      const limit = linesLeft < 0 ? `${lineCountMax} lines` : `${bytesMax} bytes`;
      fail(`the reply is too long: more than ${limit}`);
    }
  });
  socket.on('error', (error) => fail(error.message));
  socket.on('close', () => fail('the channel was closed'));
  socket.write(Buffer.of(delimiter));
  send('guest-sync-delimited', { id });
  return promise.finally(() => {
    clearTimeout(timer);
    socket.destroy();
  });
}
