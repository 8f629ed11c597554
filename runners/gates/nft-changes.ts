/**
 * Reads the output of `nft monitor`, and tells the NIC gate's own changes from other programs'.
 *
 * The monitor ends each transaction with the pid of its author, but in a container that is not the
 * pid that we know. So a gate marks its repairs, and one transaction of its long-lived nft, with a
 * chain that it adds and deletes.
 */
import { uidTable } from './uid-table.ts';

export const gateTable = 'bridge novacron';
export const firewallTable = 'bridge novacron_firewall';

const ofTable =
  new RegExp(`^\\w+ (\\w+) (?:${gateTable}|${firewallTable}|${uidTable})(?: (.*))?$`);
const transactionEnd = /^# new generation \d+ by process (\d+)/;

export const endsTransaction = (line: string): boolean => transactionEnd.test(line);
export const isOverflow = (line: string): boolean => line.startsWith('# ERROR');

const marks = ['repair', 'session'] as const;
type Mark = typeof marks[number];

export interface ChangeListener {
  /** Whether this gate decides about the tap; another runner may share the table. */
  isOurs(tap: string): boolean;
  /** The mark of this gate's session was seen, so every later change will be. */
  onOwnSession(): void;
  onForeignChange(): void;
  /** The kernel has dropped events, and drops more in silence until the backlog is read. */
  onOverflow(): void;
  /** All changes before this echo mark have been reported. */
  onEcho(number: number): void;
}

export class NftChanges {
  readonly #prefix: string;
  readonly #listener: ChangeListener;
  #ownPid: string | null = null;
  /** What the current transaction has touched. */
  readonly #touched = new Set<Mark | 'other-mark' | 'rules' | 'elements' | 'table'>();

  /** `id` tells this gate from others. */
  constructor(id: string, listener: ChangeListener) {
    this.#prefix = `mark_${id}_`;
    this.#listener = listener;
  }

  /** The statements that mark a transaction. */
  mark(mark: Mark | `echo${number}`): readonly string[] {
    return [`add table ${gateTable}`,
      ...['add', 'delete'].map((verb) => `${verb} chain ${gateTable} ${this.#prefix}${mark}`)];
  }

  take(line: string): void {
    const [, pid] = transactionEnd.exec(line) ?? [];
    if (pid !== undefined) return this.#end(pid);
    if (isOverflow(line)) return this.#listener.onOverflow();
    if (line.startsWith('delete table ') && ofTable.test(line)) {
      // The rest of a reload takes the monitor seconds if the ruleset has a large set.
      this.#touched.add('table');
      return this.#listener.onForeignChange();
    }
    const [, kind, rest = ''] = ofTable.exec(line) ?? [];
    if (kind === undefined) return;
    if (kind === 'chain' && rest.startsWith('mark_')) {
      this.#touched.add(marks.find((mark) => rest === this.#prefix + mark) ?? 'other-mark');
      const [, echo] = rest.split(`${this.#prefix}echo`);
      if (echo !== undefined) this.#listener.onEcho(Number(echo));
    } else if (kind !== 'element') {
      this.#touched.add('rules');
    } else {
      const [, tap] = /"([^"]+)"/.exec(rest) ?? [];
      if (tap === undefined || this.#listener.isOurs(tap)) this.#touched.add('elements');
    }
  }

  /** Forgets a transaction whose end a new monitor will not print. */
  reset(): void {
    this.#touched.clear();
  }

  #end(pid: string): void {
    const touched = new Set(this.#touched);
    this.#touched.clear();
    if (touched.has('repair') || touched.has('table')) return;
    if (touched.has('session')) {
      this.#ownPid = pid;
      return this.#listener.onOwnSession();
    }
    const isForeign = (touched.has('rules') && !touched.has('other-mark'))
      || (touched.has('elements') && pid !== this.#ownPid);
    if (isForeign) this.#listener.onForeignChange();
  }
}
