/** A reader of the manual: the machines and files that it asks for, and a terminal. */
import { CodedError } from '../../../contracts/failures.ts';
import { placeDebianImage } from '../../debian-guest/image.ts';
import { labSshKey } from '../../debian-guest/spec.ts';
import type { FastTier, FastTierOptions } from '../../machines/fast-tier.ts';
import { buildCheckoutDeb } from '../../machines/installation.ts';
import type { ScenarioContext } from '../scenario.ts';
import type { ManualCommand } from './manual.ts';

export type Guest = ScenarioContext['options']['guest'];
export type Tell = ScenarioContext['tell'];

export const readersMachines: FastTierOptions =
  { machineCount: 2, system: 'bare', shared: ['/mnt/backups'] };

/** Links a .deb in /media into root's home on each machine. */
export async function offerDeb(tier: FastTier, deb: string): Promise<void> {
  // Nobody is there to answer apt's question.
  const assumeYes = "echo 'APT::Get::Assume-Yes true;' >/etc/apt/apt.conf.d/90yes";
  for (const machine of tier.machines) await machine.run(`ln -s ${deb} .; ${assumeYes}`);
}

export async function bringDeb(tier: FastTier, tell: Tell): Promise<void> {
  tell('building the package from this checkout');
  await offerDeb(tier, buildCheckoutDeb(tier.media).replace(tier.media, '/media'));
}

/** Gives root's home the image and the SSH key that the manual expects there. */
export async function bringFiles(tier: FastTier, guest: Guest, tell: Tell): Promise<void> {
  const image = guest === 'small' ? await tier.placeSmallGuest()
    : (await placeDebianImage(tier.media, tell)).replace(tier.media, '/media');
  await tier.machine(1).run(`cp ${image} image.qcow2; mkdir -p .ssh; cat >.ssh/id_ed25519.pub`,
    `${await labSshKey(tier.lab)}\n`);
}

/** Types commands, and keeps what they print. */
export class Terminal {
  printed = '';
  readonly #tier: FastTier;
  readonly #tell: Tell;

  constructor(tier: FastTier, tell: Tell) {
    this.#tier = tier;
    this.#tell = tell;
  }

  /** Returns what they printed. Throws at the first that fails. */
  async type(commands: readonly ManualCommand[]): Promise<string> {
    const start = this.printed.length;
    for (const { text, hosts } of commands) {
      const script = text.replace('TOKEN', () => this.find(/novacron join (\S+)/));
      await Promise.all(hosts.map(async (number) => {
        this.#tell(`h${number}# ${text}`);
        const output = await this.#tier.machine(number).run(`${script} 2>&1`);
        this.printed += output;
      }));
    }
    return this.printed.slice(start);
  }

  /** The first group of `pattern` in the output so far. */
  find(pattern: RegExp): string {
    const found = pattern.exec(this.printed)?.[1];
    if (found !== undefined) return found;
    throw new CodedError('internal', `no command printed ${pattern}:\n${this.printed}`);
  }
}
