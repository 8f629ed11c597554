/** The 512 bytes that make raw data a fixed VHD, after Microsoft's specification. */
export const footerBytes = 512;

/** `sizeBytes` is at least 1 GiB, for which the specification's geometry has 16 heads. */
export function vhdFooter(sizeBytes: number, uniqueIdHex: string): Buffer {
  const sectors = Math.min(sizeBytes / 512, 65_535 * 16 * 255);
  const sectorsPerTrack = sectors >= 65_535 * 16 * 63 ? 255 : 63;
  const footer = Buffer.alloc(footerBytes);
  footer.write('conectix');
  footer.writeUInt32BE(2, 8); // Features: the reserved bit
  footer.writeUInt32BE(0x1_0000, 12); // Format version
  footer.fill(0xff, 16, 24); // No dynamic header
  footer.write('nova', 28); // Creator
  footer.write('Wi2k', 36);
  footer.writeBigUInt64BE(BigInt(sizeBytes), 40); // Original size
  footer.writeBigUInt64BE(BigInt(sizeBytes), 48); // Current size
  footer.writeUInt16BE(Math.floor(sectors / sectorsPerTrack / 16), 56);
  footer.set([16, sectorsPerTrack], 58);
  footer.writeUInt32BE(2, 60); // Fixed disk
  footer.write(uniqueIdHex, 68, 16, 'hex');
  footer.writeUInt32BE(~footer.reduce((sum, byte) => sum + byte, 0) >>> 0, 64);
  return footer;
}
