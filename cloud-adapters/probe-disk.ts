/** Disks in memory for the conformance suite, and a boot sector that proves a boot. */
import type { ByteRange, DiskSource } from '../contracts/cloud/adapter.ts';
import { mib } from '../contracts/units.ts';

export interface Patch {
  readonly offset: number;
  readonly data: Buffer;
}

export const rangesOf = (patches: readonly Patch[]): ByteRange[] =>
  patches.map(({ offset, data }) => ({ offset, length: data.length }))
    .sort((a, b) => a.offset - b.offset);

/** Zeros overlaid with the rounds in order. Its ranges are those of the last round. */
export function patchedDisk(sizeBytes: number, ...rounds: (readonly Patch[])[]): DiskSource {
  return {
    sizeBytes,
    ranges: () => rangesOf(rounds.at(-1) ?? []),
    async read(offset, length) {
      const result = Buffer.alloc(length);
      for (const { offset: at, data } of rounds.flat()) {
        if (at >= offset + length || at + data.length <= offset) continue;
        data.copy(result, Math.max(0, at - offset), Math.max(0, offset - at));
      }
      return result;
    },
  };
}

const messageOffset = 40 * mib;

/** The message as it is on the disk, and on the console, after `boots` boots (up to 9). */
export const probeMessage = (boots: number, text: string): Patch =>
  ({ offset: messageOffset, data: Buffer.from(`${boots} boots of ${text}\r\n\0`) });

/** Real-mode code for a BIOS: counts the boot in the message's sector, and prints it on COM1. */
const code = [
  '31c0 8ed8 8ed0', // xor ax, ax; mov ds, ax; mov ss, ax
  'bc007c fb fc', //   mov sp, 7c00h; sti; cld
  'be807c', //         mov si, 7c80h (the disk address packet)
  'b442 cd13', //      read the sector to 8000h
  'fe060080', //       inc byte [8000h]
  'b80043 cd13', //    write it back
  'be0080', //         mov si, 8000h
  'bafd03', //         next: mov dx, 3fdh
  'ec a820 74fb', //   wait until the UART has room
  'ac 84c0 7405', //   lodsb; jump to done if it is zero
  'b2f8 ee ebee', //   out 3f8h, al; jmp next
  'f4 ebfd', //        done: hlt; jmp done
];

export function probeBootSector(): Patch {
  const data = Buffer.alloc(512);
  data.write(code.join('').replaceAll(' ', ''), 'hex');
  data.write('1000010000800000', 0x80, 'hex');
  data.writeUInt32LE(messageOffset / 512, 0x88);
  // Some firmware boots only a disk with an active partition.
  data.write('80202100dafeffff0008000000080000', 446, 'hex');
  data.write('55aa', 510, 'hex');
  return { offset: 0, data };
}
