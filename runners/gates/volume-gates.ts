/** A process's requests to volume gates that carry permits, also to gates too old for them. */
import type { Logger } from 'pino';
import type { VmName } from '../../contracts/identity.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { sharedDisks, type SharedVolume } from '../../contracts/runner.ts';
import {
  askVolumeGate, isUnanswered, type VolumeCredentials, type VolumeQuestion,
} from './volume-gate.ts';

export const serverOf = ({ server }: SharedVolume): string => `${server.address}:${server.port}`;

export class VolumeGates {
  readonly #credentials: VolumeCredentials;
  readonly #log: Logger;
  /** Servers whose gate hangs up on a permit. Known ahead, they cost a switchover no second try. */
  readonly #outdated = new Set<string>();

  constructor(credentials: VolumeCredentials, log: Logger) {
    this.#credentials = credentials;
    this.#log = log;
  }

  /** Raises a gate, with the permit in the same request. Failures: see `askVolumeGate`. */
  readonly raise = async (
    vm: VmName, volume: SharedVolume, epoch: number, permit?: string,
  ): Promise<void> => {
    const question: VolumeQuestion = { wish: 'raise', vm, volume, epoch };
    try {
      if (permit === undefined || this.#outdated.has(serverOf(volume))) {
        await askVolumeGate(question, this.#credentials);
      } else {
        await this.#askWithPermit(question, permit);
      }
    } catch (error) {
      // The gate may have been upgraded.
      this.#outdated.delete(serverOf(volume));
      throw error;
    }
  };

  /** Returns null once the gate enforces this permit or a newer one, or else the reason. */
  async deliver(vm: VmName, volume: SharedVolume, permit: string): Promise<string | null> {
    try {
      const gate = await this.#askWithPermit({ wish: 'look', vm, volume, epoch: 0 }, permit);
      return gate === 'current' ? null
        : `the gate at ${volume.server.name} admits any host; upgrade and restart it`;
    } catch (error) {
      return (error as Error).message;
    }
  }

  /** Lets a migration's target read the volumes. If a gate does not, the target's VMM fails. */
  async admitTarget({ vm, spec }: VmEntry, permit: string): Promise<void> {
    await Promise.all(sharedDisks(spec).map(async ({ volume }) => {
      const problem = await this.deliver(vm, volume, permit);
      if (problem !== null) this.#log.warn({ vm, problem }, 'the target\'s permit is not in force');
    }));
  }

  async #askWithPermit(question: VolumeQuestion, permit: string): Promise<'current' | 'outdated'> {
    try {
      await askVolumeGate({ ...question, permit }, this.#credentials);
      this.#outdated.delete(serverOf(question.volume));
      return 'current';
    } catch (error) {
      if (!isUnanswered(error)) throw error;
    }
    await askVolumeGate(question, this.#credentials);
    this.#outdated.add(serverOf(question.volume));
    return 'outdated';
  }
}
