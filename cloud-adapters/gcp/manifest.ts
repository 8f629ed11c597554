/**
 * The list of a point's pieces. It is cut into pages, which a round shares with its parent unless
 * it changes them, so that a round reads and writes little more than its changes.
 */
import { gzipSync } from 'node:zlib';
import { z } from 'zod';
import { mib } from '../../contracts/units.ts';
import type { RunFolder } from './bucket.ts';
import { mapRequests } from './concurrency.ts';
import { overlap, parsePiece, pieceLengths, withoutRepeats } from './pieces.ts';
import type { Piece } from './pieces.ts';
import { isPlain, parseList } from './stored-list.ts';

export const pageBytes = 128 * mib;

/** The name of the object that lists the page's pieces, or that list itself. */
export type Page = string | readonly string[];
/** By page number. A page without pieces is absent. */
export type Manifest = ReadonlyMap<number, Page>;

/** The prefix of all writes that may share pieces with this one. */
export const chainOf = (write: string): string => write.slice(0, write.lastIndexOf('-') + 1);

export const pageNumberOf = ({ offset }: { offset: number }): number =>
  Math.floor(offset / pageBytes);

const byPage = (names: readonly string[]): Map<number, string[]> =>
  Map.groupBy(names, (name) => pageNumberOf(parsePiece(name)));

const pack = (value: unknown): Buffer => gzipSync(JSON.stringify(value));

const pieceRow = z.string().regex(/^pieces\/[^/]+\/\d{1,7}\.\d{1,10}(\.\d{1,7}\.\d{1,7})?$/)
  .refine((name) => pieceLengths.includes(parsePiece(name).length));
const pageRow = z.tuple([z.int().min(0), z.string().regex(/^pieces\/[^/]+\/page-\d+$/)]);

export function parseManifest(data: Buffer, object: string): Manifest {
  // Release 0.2.0 wrote one plain list of all pieces.
  return isPlain(data) ? byPage(parseList(data, pieceRow, object))
    : new Map(parseList(data, pageRow, object));
}

export const readManifest = async (folder: RunFolder, object: string): Promise<Manifest> =>
  parseManifest(await folder.read(object), object);

/** Its pieces, in the disk's order. */
export async function readPage(folder: RunFolder, page: Page = []): Promise<Piece[]> {
  const names =
    typeof page === 'string' ? parseList(await folder.read(page), pieceRow, page) : page;
  return names.map(parsePiece).sort((a, b) => a.offset - b.offset);
}

const pagePrefix = (write: string): string => `pieces/${write}/page-`;

/** What a write has stored itself, by page number. */
export async function listSent(folder: RunFolder, write: string):
Promise<{ pieces: Map<number, string[]>; pages: Manifest }> {
  const prefix = pagePrefix(write);
  const { pieces = [], pages = [] } = Object.groupBy(await folder.list(`pieces/${write}/`),
    (name) => (name.startsWith(prefix) ? 'pages' : 'pieces'));
  return {
    pieces: byPage(pieces),
    pages: new Map(pages.map((name) => [Number(name.slice(prefix.length)), name])),
  };
}

/** Seals a write: its own pieces replace those of the parent that they overlap. */
export async function writeManifest(folder: RunFolder, write: string, parent: Manifest):
Promise<void> {
  const { pieces: sent } = await listSent(folder, write);
  const pages = await mapRequests(new Set([...parent.keys(), ...sent.keys()]), async (number) => {
    const inherited = parent.get(number);
    const fresh = withoutRepeats((sent.get(number) ?? []).map(parsePiece));
    if (fresh.length === 0 && typeof inherited === 'string') return [number, inherited];
    const kept = (await readPage(folder, inherited))
      .filter((old) => !fresh.some((piece) => overlap(piece, old)));
    const page = pagePrefix(write) + number;
    await folder.put(page, pack([...kept, ...fresh].map(({ name }) => name)));
    return [number, page];
  });
  await folder.put(`manifests/${write}`, pack(pages));
}
