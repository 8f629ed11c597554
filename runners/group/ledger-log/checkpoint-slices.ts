/**
 * Encodes a checkpoint in short slices, because the same thread renews leases. The bytes are those
 * of `encodeCheckpoint`. Records are immutable, so the state may go on changing meanwhile.
 */
import { setImmediate as nextRound } from 'node:timers/promises';
import type { StoredState } from '../../ownership/state.ts';
import { crc32c } from './crc32c.ts';
import { encodeHeader, headerBytes, recordHeadBytes } from './log-format.ts';

/** About a millisecond of work. */
const sliceBytes = 256 * 1024;

function* textsOf(state: StoredState): Generator<string, void> {
  const fields = Object.entries(state).filter(([, value]) => value !== undefined);
  for (const [position, [key, value]] of fields.entries()) {
    yield `${position === 0 ? '{' : ','}${JSON.stringify(key)}:`;
    if (!Array.isArray(value) || value.length === 0) {
      yield JSON.stringify(value);
      continue;
    }
    for (const [at, item] of value.entries()) yield (at === 0 ? '[' : ',') + JSON.stringify(item);
    yield ']';
  }
  yield '}';
}

/** Yields after each slice of work, and returns the file. A small state takes no turn. */
export function* checkpointSlices(state: StoredState): Generator<void, Buffer> {
  const pieces: Buffer[] = [];
  let text = '';
  for (const one of textsOf(state)) {
    text += one;
    if (text.length < sliceBytes) continue;
    pieces.push(Buffer.from(text));
    text = '';
    yield;
  }
  pieces.push(Buffer.from(text));
  const length = pieces.reduce((sum, piece) => sum + piece.length, 0);
  let offset = headerBytes + recordHeadBytes;
  const file = Buffer.allocUnsafe(offset + length);
  encodeHeader('checkpoint', state.index).copy(file);
  file.writeUInt32BE(length, headerBytes);
  let crc = crc32c(file.subarray(headerBytes, headerBytes + 4));
  for (const [position, piece] of pieces.entries()) {
    if (position > 0) yield;
    crc = crc32c(piece, crc);
    offset += piece.copy(file, offset);
  }
  file.writeUInt32BE(crc, headerBytes + 4);
  return file;
}

export async function encodeCheckpointInTurns(state: StoredState): Promise<Buffer> {
  const slices = checkpointSlices(state);
  for (;;) {
    const slice = slices.next();
    if (slice.done === true) return slice.value;
    await nextRound();
  }
}
