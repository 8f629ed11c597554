/**
 * Clocks of single processes of a lab, and those that a host's runner shares with its guards, which
 * are set while these run: native/lab-clock is preloaded into them and reads here what time it is
 * to say. The machine's clocks are never touched.
 */
import { closeSync, openSync, readFileSync, writeFileSync, writeSync } from 'node:fs';
import { basename, join } from 'node:path';
import { installationRoot } from '../../../lib/installation.ts';
import type { Lab } from '../../lab.ts';

const library = join(installationRoot, 'native/target/release/libnovacron_lab_clock.so');
const nsPerMs = 1_000_000n;
/** A rate of one. */
const million = 1_000_000n;

const pathOf = (lab: Lab, process: string): string =>
  join(lab.directories.data, `${process}.clock`);

/** Whether a process reads its clocks here. */
export const readsLabClock = (pid: number): boolean =>
  readFileSync(`/proc/${pid}/maps`, 'utf8').includes(basename(library));

/** How the clocks of a process are off. */
export interface ClockSetting {
  /** The wall clock alone, ms. */
  readonly wallOffsetMs: number;
  /** All clocks, but for those of a host (`isHost`); 1 is right. */
  readonly rate: number;
}
const right: ClockSetting = { wallOffsetMs: 0, rate: 1 };

/** As the library reads it: seven numbers of 64 bits, the first and the last equal. Pure. */
export function clockBytes(
  { wallOffsetMs, rate }: ClockSetting,
  { count, sinceNs, aheadNs, isHost }: {
    readonly count: bigint; readonly sinceNs: bigint; readonly aheadNs: bigint;
    readonly isHost: boolean;
  },
): BigInt64Array<ArrayBuffer> {
  return BigInt64Array.of(count, BigInt(Math.round(wallOffsetMs)) * nsPerMs,
    BigInt(Math.round(rate * Number(million))), sinceNs, aheadNs, isHost ? 1n : 0n, count);
}

/** The clocks of one process, or of one host. They are right until they are set. */
export class ProcessClock {
  readonly environment: Readonly<Record<string, string>>;
  readonly #path: string;
  readonly #isHost: boolean;
  #rate = million;
  #sinceNs = process.hrtime.bigint();
  #aheadNs = 0n;
  #count = 1n;

  /**
   * `isHost`: of a host's clocks only the time since boot, by which leases are counted, runs at
   * another rate. Its threads wait until a time of the others, and the kernel would not follow.
   */
  constructor(lab: Lab, name: string, { isHost = false } = {}) {
    this.#path = pathOf(lab, name);
    this.#isHost = isHost;
    this.environment = { LD_PRELOAD: library, NOVACRON_LAB_CLOCK: this.#path };
    writeFileSync(this.#path, new Uint8Array(this.#bytes(right).buffer), { mode: 0o644 });
  }

  /** From now on; what clocks that ran fast have gained they keep, as real ones do. */
  set(setting: ClockSetting): void {
    const nowNs = process.hrtime.bigint();
    this.#aheadNs += (nowNs - this.#sinceNs) * (this.#rate - million) / million;
    this.#sinceNs = nowNs;
    this.#rate = BigInt(Math.round(setting.rate * Number(million)));
    this.#count += 1n;
    // In place: the process has the file mapped.
    const file = openSync(this.#path, 'r+');
    try {
      writeSync(file, new Uint8Array(this.#bytes(setting).buffer), 0, undefined, 0);
    } finally {
      closeSync(file);
    }
  }

  /** Right again, but for what they have gained or lost. */
  mend(): void {
    this.set(right);
  }

  #bytes(setting: ClockSetting): BigInt64Array<ArrayBuffer> {
    return clockBytes(setting,
      { count: this.#count, sinceNs: this.#sinceNs, aheadNs: this.#aheadNs, isHost: this.#isHost });
  }
}
