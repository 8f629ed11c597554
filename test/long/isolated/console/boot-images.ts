/** The smallest guests that a BIOS boots. Each prints one word on the serial port and halts. */
import { randomBytes } from 'node:crypto';
import { mib } from '../../../../contracts/units.ts';

function bootSector(word: string, first = ''): Buffer {
  const sector = Buffer.alloc(512);
  // mov dx, 0x3f8; for each letter mov al and out dx; hlt forever.
  const letters = Buffer.from(`${word}\n`).toString('hex').replaceAll(/../g, 'b0$&ee');
  sector.write(`${first}baf803${letters}f4ebfd`, 'hex');
  sector.write('55aa', 510, 'hex');
  return sector;
}

export const diskImage = (sizeBytes = mib, word = 'booted-image'): Buffer =>
  Buffer.concat([bootSector(word), randomBytes(sizeBytes - 512)]);

/** An El Torito CD that writes a boot sector to the first disk. */
export function installerIso(): Buffer {
  const [iso, block] = [Buffer.alloc(mib), 2_048];
  const [volume, record, catalog, program] = [16 * block, 17 * block, 19 * block, 20 * block];
  iso.write('\x01CD001\x01', volume);
  iso.writeUInt32LE(iso.length / block, volume + 80);
  iso.writeUInt16LE(block, volume + 128);
  iso.write('\0CD001\x01EL TORITO SPECIFICATION', record);
  iso.writeUInt32LE(catalog / block, record + 71);
  iso.write(`01${'00'.repeat(27)}aa5555aa8800000000000400`, catalog, 'hex');
  iso.writeUInt32LE(program / block, catalog + 40);
  // int 0x13, function 3: one sector from 0x7e00 to the start of drive 0x80.
  bootSector('ran-installer', '31c08ec0bb007eb80103b90100ba8000cd13').copy(iso, program);
  bootSector('booted-installed').copy(iso, program + 512);
  return iso;
}
