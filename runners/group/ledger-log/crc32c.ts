/**
 * CRC-32C (Castagnoli, RFC 3720 appendix B.4), which node:zlib does not have. Eight bytes a step
 * ("slicing-by-8"): a member cannot reply while it checks its log for compaction.
 */
const sliceCount = 8;
/** At 256 * n + byte: what that byte adds when n bytes follow it. */
const table = new Int32Array(256 * sliceCount);
const slice = (following: number, word: number): number =>
  table[256 * following + (word & 0xff)] as number;

for (let at = 0; at < table.length; at += 1) {
  let value = at < 256 ? at : table[at - 256] as number;
  for (let bit = 0; bit < 8; bit += 1) {
    value = (value & 1) === 1 ? (value >>> 1) ^ 0x82f63b78 : value >>> 1;
  }
  table[at] = value;
}

/** Checksum of `bytes`, going on from `seed` (0 at first). */
export function crc32c(bytes: Uint8Array, seed = 0): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let crc = ~seed;
  let at = 0;
  for (; at + sliceCount <= bytes.length; at += sliceCount) {
    const low = crc ^ view.getInt32(at, true);
    const high = view.getInt32(at + 4, true);
    crc = slice(7, low) ^ slice(6, low >>> 8) ^ slice(5, low >>> 16) ^ slice(4, low >>> 24)
      ^ slice(3, high) ^ slice(2, high >>> 8) ^ slice(1, high >>> 16) ^ slice(0, high >>> 24);
  }
  for (; at < bytes.length; at += 1) crc = (crc >>> 8) ^ slice(0, crc ^ view.getUint8(at));
  return ~crc >>> 0;
}
