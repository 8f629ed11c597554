import { expect, it } from 'vitest';
import { guestProblems } from '../../../contracts/cloud/guest.ts';
import { parseGuestFacts } from './guest-script.ts';

const ready = ['kernel 6.1', 'driver nvme', 'driver ena', 'bootDriver nvme', 'true has_dhcp',
  'true has_serial_console', 'true keeps_identity'];
const problems = (lines: readonly string[], ...target: ['aws' | 'gcp', 'bios' | 'uefi']) =>
  guestProblems(parseGuestFacts(lines.join('\n')), ...target);

it('names each reason why a guest would not work at a provider', () => {
  expect(problems(ready, 'aws', 'bios')).toEqual([]);
  expect(problems(ready, 'aws', 'uefi')).toEqual([expect.stringContaining('BOOTX64.EFI')]);
  expect(problems([...ready, 'driver virtio_pci', 'driver sd_mod', 'driver virtio_net',
    'bootDriver virtio_pci', 'devicePath /dev/vda1'], 'gcp', 'bios')).toEqual([
    'kernel 6.1 has no virtio_scsi: install one that has', 'the initramfs lacks sd_mod',
    expect.stringContaining('/dev/vda1')]);
});

it('bounds what a guest reports', () => {
  const facts = parseGuestFacts(
    Array.from({ length: 999 }, (_, n) => `devicePath ${n}${'x'.repeat(9_999)}`).join('\n'));
  expect(JSON.stringify(facts).length).toBeLessThan(4_000);
});
