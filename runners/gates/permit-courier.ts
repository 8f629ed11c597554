/**
 * Carries each new permit from the ledger to the volume gates. This ends a host's access where no
 * raise follows, as after an abort or a delete. Host runners and volume servers both run one.
 */
import type { Logger } from 'pino';
import type { VmName } from '../../contracts/identity.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { SharedVolume } from '../../contracts/runner.ts';
import { permitQueryCountMax, type VolumePermit } from '../../contracts/guest/volume-permit.ts';
import { serverOf, type VolumeGates } from './volume-gates.ts';

/** A gate may have been upgraded, or have lost its state. */
const repeatAfterMs = 60_000;
const retryAfterMs = 5_000;

export interface UsedVolume {
  readonly vm: VmName;
  readonly volume: SharedVolume;
}

export interface CourierOptions {
  readonly ledger: Pick<LedgerKeeping, 'volumePermits'>;
  readonly gates: Pick<VolumeGates, 'deliver'>;
  readonly volumes: () => Promise<readonly UsedVolume[]>;
  readonly log: Logger;
}

interface Followed extends UsedVolume {
  /** The revision that was last sent; it is sent again at `dueAtMs`. */
  revision: string | null;
  dueAtMs: number;
  problem: string | null;
}

const keyOf = ({ vm, volume }: UsedVolume): string => `${vm} ${serverOf(volume)} ${volume.name}`;

export class PermitCourier {
  readonly #options: CourierOptions;
  readonly #followed = new Map<string, Followed>();
  /** Each server is served on its own, so that a silent one delays no other. */
  readonly #busyServers = new Set<string>();
  #timer: NodeJS.Timeout | undefined;

  constructor(options: CourierOptions) {
    this.#options = options;
  }

  /** Volumes whose gate is not known to enforce the ledger's newest permit. */
  get unconfirmedCount(): number {
    return [...this.#followed.values()].filter(({ problem }) => problem !== null).length;
  }

  start(everyMs: number): void {
    this.#timer = setInterval(() => {
      this.round().catch((err: unknown) =>
        this.#options.log.error({ err }, 'the shared volumes cannot be listed'));
    }, everyMs).unref();
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  async round(): Promise<void> {
    const used = new Map((await this.#options.volumes()).map((one) => [keyOf(one), one]));
    for (const [key, one] of used) {
      if (this.#followed.has(key)) continue;
      this.#followed.set(key, { ...one, revision: null, dueAtMs: 0, problem: null });
    }
    const byServer = Map.groupBy(this.#followed.values(), ({ volume }) => serverOf(volume));
    await Promise.all([...byServer].map(async ([server, volumes]) => {
      if (this.#busyServers.has(server)) return;
      this.#busyServers.add(server);
      for (let from = 0; from < volumes.length; from += permitQueryCountMax) {
        await this.#carry(volumes.slice(from, from + permitQueryCountMax));
      }
      this.#busyServers.delete(server);
      // A VM that has left got this last round, for the permit that no longer names this host.
      for (const key of volumes.map(keyOf)) {
        if (!used.has(key)) this.#followed.delete(key);
      }
    }));
  }

  async #carry(volumes: readonly Followed[]): Promise<void> {
    const { ledger, gates } = this.#options;
    let permits: readonly (VolumePermit | null)[];
    try {
      permits = await ledger.volumePermits(volumes.map(({ vm, revision, dueAtMs }) =>
        ({ vm, known: performance.now() < dueAtMs ? revision : null })));
    } catch (error) {
      for (const one of volumes) {
        one.revision = null;
        this.#note(one, (error as Error).message);
      }
      return;
    }
    for (const [index, one] of volumes.entries()) {
      const permit = permits[index] ?? null;
      if (permit === null) {
        if (one.revision === null) this.#note(one, 'the ledger has none until the VM is started');
        continue;
      }
      this.#note(one, await gates.deliver(one.vm, one.volume, permit.text));
      one.revision = permit.revision;
      one.dueAtMs = performance.now() + (one.problem === null ? repeatAfterMs : retryAfterMs);
    }
  }

  #note(one: Followed, problem: string | null): void {
    if (problem === one.problem) return;
    one.problem = problem;
    const about = { vm: one.vm, volume: one.volume.name };
    if (problem === null) this.#options.log.info(about, 'the volume\'s permit is confirmed');
    else this.#options.log.warn({ ...about, problem }, 'the volume\'s permit is unconfirmed');
  }
}
