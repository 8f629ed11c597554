/**
 * How a disk is cut into objects. Pure. Soft delete bills a replaced object for another week, so a
 * piece that changes only in part is split, and the next change there replaces less.
 */
import type { ByteRange } from '../../contracts/cloud/adapter.ts';
import { cloudTraits } from '../../contracts/cloud/traits.ts';
import { kib, mib } from '../../contracts/units.ts';

const { blockBytes } = cloudTraits.gcp;
/** A week of this much storage costs about as much as the request that stores it. */
const pieceBytesMax = mib;
/** Storing less would save far less than the requests for it cost. */
const pieceBytesMin = 64 * kib;

/** A piece starts at a multiple of its length. Only release 0.2.0 stored whole blocks. */
export const pieceLengths = [blockBytes, pieceBytesMax, pieceBytesMin];

/** Cuts a block or a piece into pieces of the next length. */
export function split(range: ByteRange): ByteRange[] {
  const length = range.length > pieceBytesMax ? pieceBytesMax : pieceBytesMin;
  return Array.from({ length: range.length / length },
    (_, index) => ({ offset: range.offset + index * length, length }));
}

export interface Piece extends ByteRange {
  readonly name: string;
  /** Of the disk's bytes. */
  readonly crc: number;
}

/** `pieces/WRITE/BLOCK.CRC.START.LENGTH`. A whole block's name ends with its CRC. */
export const pieceName = (write: string, { offset, length }: ByteRange, crc: number): string =>
  `pieces/${write}/${Math.floor(offset / blockBytes)}.${crc}.${offset % blockBytes}.${length}`;

export function parsePiece(name: string): Piece {
  const [block = 0, crc = 0, start = 0, length = blockBytes] =
    (name.split('/')[2] ?? '').split('.').map(Number);
  return { name, crc, offset: block * blockBytes + start, length };
}

export const overlap = (a: ByteRange, b: ByteRange): boolean =>
  a.offset < b.offset + b.length && b.offset < a.offset + a.length;

/** If release 0.2.0 began a write, it stored whole blocks, of which parts were then sent again. */
export function withoutRepeats(sent: readonly Piece[]): Piece[] {
  const blocks = sent.filter(({ length }) => length === blockBytes);
  return [...blocks, ...sent.filter((piece) => !blocks.some((block) => overlap(block, piece)))];
}

/** The parts of a disk that a round has changed. */
export class Changes {
  readonly #isChanged: Uint8Array;

  constructor(sizeBytes: number) {
    this.#isChanged = new Uint8Array(sizeBytes / pieceBytesMin);
  }

  add(range: ByteRange): void {
    if (range.length > 0) this.#within(range).fill(1);
  }

  /** The ranges to store again, so that each of the stored pieces is kept or replaced whole. */
  replacements(range: ByteRange, stored: readonly ByteRange[]): ByteRange[] {
    const changedBytes = this.#within(range).reduce((sum, bit) => sum + bit, 0) * pieceBytesMin;
    if (range.length <= pieceBytesMax && changedBytes >= range.length / 2) return [range];
    const here = stored.filter((piece) => overlap(piece, range));
    if (changedBytes === 0) return here.some(({ length }) => length > range.length) ? [range] : [];
    return split(range).flatMap((part) => this.replacements(part, here));
  }

  #within = ({ offset, length }: ByteRange): Uint8Array => this.#isChanged
    .subarray(Math.floor(offset / pieceBytesMin), Math.ceil((offset + length) / pieceBytesMin));
}
