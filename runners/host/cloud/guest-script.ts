/** guest.sh, which runs through a guest's agent or in a helper guest. */
import { readFileSync } from 'node:fs';
import { guestFacts } from '../../../contracts/cloud/guest.ts';
import type { GuestFacts } from '../../../contracts/cloud/guest.ts';
import { scriptPath } from '../../../lib/installation.ts';

/** Building an initramfs takes minutes on a slow guest. */
export const scriptMsMax = 30 * 60_000;

const read = (name: string): string =>
  readFileSync(scriptPath(`runners/host/cloud/${name}`), 'utf8');

/** As one text, with its parts in place of the lines that load them. */
export const guestScript = (): string =>
  read('guest.sh').replace(/^\. .*\/([\w-]+\.sh)"$/gm, (_, part: string) => read(part));

/** Parses the output of `guest.sh inspect`, which comes from an untrusted guest. */
export function parseGuestFacts(output: string): GuestFacts {
  const lines = [...new Set(output.split('\n'))];
  const all = (key: string): string[] => lines
    .filter((line) => line.startsWith(`${key} `)).slice(0, 16)
    .map((line) => line.slice(key.length + 1, 200));
  const holds = (fact: string): boolean => all('true').includes(fact);
  const facts = guestFacts.parse({
    kernel: all('kernel')[0] ?? 'unknown', drivers: all('driver'), bootDrivers: all('bootDriver'),
    devicePaths: all('devicePath'), hasSerialConsole: holds('has_serial_console'),
    hasFallbackLoader: holds('has_fallback_loader'), hasDhcp: holds('has_dhcp'),
    keepsIdentity: holds('keeps_identity'), hasHealthUnit: holds('has_health_unit'),
  });
  const [fixable, manual] = [all('fixable'), all('manual')];
  return fixable.length + manual.length === 0 ? facts : { ...facts, settings: { fixable, manual } };
}
