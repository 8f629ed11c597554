/** Counts the copies of each VM from outside the product: QEMU processes that can execute. */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { constants } from 'node:os';
import type { Lab } from '../../lab.ts';

const sampleEveryMs = 100;

function readProcess(pid: string, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'utf8');
  } catch {
    // It has ended since the listing.
    return '';
  }
}

const inodeOf = (path: string): number | undefined => {
  try {
    return statSync(path).ino;
  } catch {
    return undefined;
  }
};

/** The paths of an installed machine's processes do not name the lab, but their network does. */
const isIn = ({ directories, plan }: Lab, pid: string, command: string): boolean =>
  command.includes(directories.data) || plan.hosts.some(({ namespace }) =>
    (inodeOf(`/run/netns/${namespace}`) ?? 0) === inodeOf(`/proc/${pid}/ns/net`));

const sigkillBit = 1n << BigInt(constants.signals.SIGKILL - 1);

/** SIGKILL wakes a stopped process, which counts as runnable until it gets a core to end on. */
function isKilled(pid: string): boolean {
  const pending = /^ShdPnd:\s+(\w+)$/m.exec(readProcess(pid, 'status'))?.[1];
  return pending === undefined || (BigInt(`0x${pending}`) & sigkillBit) !== 0n;
}

export class CopyWatch {
  readonly #labs: readonly Lab[];
  readonly #isKilled: typeof isKilled;
  readonly #countsMax = new Map<string, number>();
  readonly #timer = setInterval(() => this.sample(), sampleEveryMs).unref();

  constructor(labs: readonly Lab[], killed = isKilled) {
    this.#labs = labs;
    this.#isKilled = killed;
  }

  /** The VM's name for each copy that can execute now. */
  sample(): string[] {
    const found = readdirSync('/proc').filter((pid) => /^\d+$/.test(pid)).flatMap((pid) => {
      const [, program, state] = /\((.*)\) (\S)/.exec(readProcess(pid, 'stat')) ?? [];
      if (!program?.startsWith('qemu-system') || state === 'T' || state === 'Z') return [];
      const command = readProcess(pid, 'cmdline');
      const words = command.split('\0');
      const name = words[words.indexOf('-name') + 1]?.replace(/^guest=/, '').split(',')[0];
      const isOurs = name !== undefined && this.#labs.some((lab) => isIn(lab, pid, command));
      return isOurs && !this.#isKilled(pid) ? [{ name, pid, state }] : [];
    });
    for (const [name, copies] of Map.groupBy(found, (one) => one.name)) {
      if (copies.length <= (this.#countsMax.get(name) ?? 0)) continue;
      this.#countsMax.set(name, copies.length);
      // A count alone could not be compared with the hosts' logs.
      if (copies.length > 1) console.error(new Date().toISOString(), 'copies at once:', copies);
    }
    return found.map(({ name }) => name);
  }

  /** The most copies of a VM seen at once since the last call. */
  takeCountMax(vm: string): number {
    const count = this.#countsMax.get(vm) ?? 0;
    this.#countsMax.delete(vm);
    return count;
  }

  close(): void {
    clearInterval(this.#timer);
  }
}
