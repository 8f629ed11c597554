/** What a fuzz target is, and the files and sockets through which inputs reach a parser. */
import { once } from 'node:events';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { createServer as createHttpServer, type ServerResponse } from 'node:http';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pack, type Header } from 'tar-stream';
import { buffer } from 'node:stream/consumers';
import { CodedError } from '../../contracts/failures.ts';

type ErrorClass = new (...args: never[]) => Error;

export interface Parser {
  /** Valid inputs. An object stands for its JSON. */
  readonly seeds: readonly (Buffer | string | object)[];
  /** Refuses with a coded failure, null or false. */
  readonly parse: (input: Buffer) => unknown;
  /** Another documented way to refuse, to which every caller gives a code. */
  readonly refusal?: ErrorClass | readonly ErrorClass[];
}

/** Imports its own part of the product, because loading all of it would take much of a turn. */
export type Target = () => Promise<Parser>;
export type Targets = Readonly<Record<string, Target>>;

export const seedsOf = ({ seeds }: Parser): Buffer[] => seeds.map((seed) =>
  (Buffer.isBuffer(seed) ? seed : Buffer.from(typeof seed === 'string' ? seed : JSON.stringify(seed))));

/** Node reports these faults of an input with the classes of programming errors. */
const inputFaults = ['ERR_ENCODING_INVALID_ENCODED_DATA', 'ERR_BUFFER_TOO_LARGE', 'ERR_INVALID_URL'];

/** Our parsers of quantities refuse with a RangeError, but Node and V8 throw them too. */
function isAccident(error: NodeJS.ErrnoException): boolean {
  if (inputFaults.includes(error.code ?? '')) return false;
  return error instanceof TypeError || error instanceof ReferenceError || (error instanceof RangeError
    && ('code' in error || /^(Maximum call stack|Invalid (\w+ length|time value)|Array buffer)/.test(error.message)));
}

/** Returns `accepted` or the words of a refusal, and throws anything else. */
export async function outcomeOf({ parse, refusal }: Parser, input: Buffer): Promise<string> {
  try {
    const result = await parse(input);
    return result === null || result === false ? 'refused' : 'accepted';
  } catch (error) {
    // Some readers turn every exception into a refusal.
    for (let link = error; link instanceof Error; link = link.cause) if (isAccident(link)) throw link;
    if (error instanceof CodedError && error.code !== 'internal') return error.detail;
    if (error instanceof Error && [refusal].flat().includes(error.constructor as ErrorClass) && !('code' in error)) return error.message;
    throw error;
  }
}

/** Undefined for other text. */
export function jsonOf(input: Buffer): unknown {
  try {
    return JSON.parse(input.toString());
  } catch {
    return undefined;
  }
}

type Variant<Value> = readonly [read: (value: Value) => unknown, ...seeds: Value[]];

/** Several small parsers as one target. An input is `NAME TEXT`. */
export const textParsers = (variants: Record<string, Variant<string>>): Parser => ({
  seeds: Object.entries(variants).flatMap(([name, [, ...seeds]]) => seeds.map((seed) => `${name} ${seed}`)),
  parse(input) {
    const [, name = '', text = ''] = /^(\w+) (.*)/s.exec(input.toString()) ?? [];
    return Object.hasOwn(variants, name) && variants[name]![0](text);
  },
});

/** The same for parsers that take what JSON gives. An input is `[NAME, VALUE]`. */
export const valueParsers = (variants: Record<string, Variant<any>>): Parser => ({
  seeds: Object.entries(variants).flatMap(([name, [, ...seeds]]) => seeds.map((seed) => [name, seed])),
  parse(input) {
    const [name, value] = [jsonOf(input)].flat();
    return typeof name === 'string' && Object.hasOwn(variants, name) && variants[name]![0](value);
  },
});

let scratch: string | undefined;
/** The parent process sets TMPDIR and removes it, because a crash cleans nothing up. */
export const scratchPath = (name: string): string =>
  join(scratch ??= mkdtempSync(join(tmpdir(), 'inputs-')), name);

export function fileWith(content: Buffer | string, name = 'input'): string {
  writeFileSync(scratchPath(name), content);
  return scratchPath(name);
}

/** Returns the path of a new Unix socket. */
export async function serve(name: string, answer: (socket: Socket) => unknown): Promise<string> {
  const server = createServer((socket) => void answer(socket.on('error', () => undefined).resume()));
  await once(server.listen(scratchPath(name)).unref(), 'listening');
  return scratchPath(name);
}

/** Returns the URL of a new server on loopback. */
export async function serveHttp(answer: (response: ServerResponse) => unknown): Promise<string> {
  const server = createHttpServer((_, response) => void answer(response.setHeader('connection', 'close')));
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

export function tarOf(members: readonly [Partial<Header> & { name: string }, (Buffer | string)?][]) {
  const archive = pack();
  for (const [header, content = ''] of members) archive.entry({ mtime: new Date(0), ...header }, content);
  archive.finalize();
  return buffer(archive as AsyncIterable<Buffer>);
}

/** Otherwise every mutation of a header would be refused for its checksum. */
export function withTarChecksums(input: Buffer): Buffer {
  const archive = Buffer.from(input);
  for (let at = 0; at + 512 <= archive.length; at += 512) {
    const header = archive.subarray(at, at + 512);
    if (header.toString('latin1', 257, 262) !== 'ustar') continue;
    const sum = header.fill(' ', 148, 156).reduce((total, byte) => total + byte, 0);
    header.write(sum.toString(8).padStart(6, '0'), 148);
  }
  return archive;
}
