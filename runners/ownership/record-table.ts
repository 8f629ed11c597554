/** The records in the ledger's state. record-events.ts has their rules. */
import { hash } from 'node:crypto';
import type {
  LedgerRecord, RecordKind, RecordQuery, RecordSet,
} from '../../contracts/api/records.ts';

export interface RecordChange {
  readonly of: RecordKind;
  readonly name: string;
  /** Null removes it. */
  readonly record: LedgerRecord | null;
}

export interface KindTotals {
  readonly count: number;
  readonly bytes: number;
  /**
   * The XOR of the records' digests. A log position would not do as a revision, because a restored
   * ledger uses positions again.
   */
  readonly digest: bigint;
}

export interface RecordView {
  get(of: RecordKind, name: string): LedgerRecord | undefined;
  totals(of: RecordKind): KindTotals;
}

const empty: KindTotals = { count: 0, bytes: 0, digest: 0n };

export const revisionOf = ({ digest }: KindTotals): string => digest.toString(16);

export const jsonBytes = (value: unknown): number => Buffer.byteLength(JSON.stringify(value));

function counted(totals: KindTotals, record: LedgerRecord | null, sign: 1 | -1): KindTotals {
  if (record === null) return totals;
  const { name, version, changedAtMs, value } = record;
  const digest = BigInt(`0x${hash('sha256', `${version} ${changedAtMs} ${name}`).slice(0, 32)}`);
  return {
    count: totals.count + sign, bytes: totals.bytes + sign * jsonBytes([name, value]),
    digest: totals.digest ^ digest,
  };
}

export const totalsAfter = (view: RecordView, { of, name, record }: RecordChange): KindTotals =>
  counted(counted(view.totals(of), view.get(of, name) ?? null, -1), record, 1);

export class RecordTable implements RecordView {
  readonly #records = new Map<RecordKind, Map<string, LedgerRecord>>();
  readonly #totals = new Map<RecordKind, KindTotals>();

  get(of: RecordKind, name: string): LedgerRecord | undefined {
    return this.#records.get(of)?.get(name);
  }

  totals(of: RecordKind): KindTotals {
    return this.#totals.get(of) ?? empty;
  }

  get isEmpty(): boolean {
    return [...this.#totals.values()].every(({ count }) => count === 0);
  }

  read({ of, name, unlessRevision }: RecordQuery): RecordSet {
    const revision = revisionOf(this.totals(of));
    if (revision === unlessRevision) return { revision, records: [] };
    const all = this.#records.get(of)?.values() ?? [];
    if (name === undefined) return { revision, records: [...all] };
    const record = this.get(of, name);
    return { revision, records: record === undefined ? [] : [record] };
  }

  apply(change: RecordChange): void {
    const { of, name, record } = change;
    this.#totals.set(of, totalsAfter(this, change));
    const records = this.#records.get(of) ?? new Map<string, LedgerRecord>();
    this.#records.set(of, records);
    if (record === null) records.delete(name);
    else records.set(name, record);
  }

  /** The part of a checkpoint: the changes that rebuild this table, if it has any records. */
  store(): { readonly records?: readonly RecordChange[] } {
    const records = [...this.#records].flatMap(([of, all]) =>
      [...all].map(([name, record]) => ({ of, name, record })));
    return records.length === 0 ? {} : { records };
  }
}

/** Changes on top of a table that are not durable yet. */
export class PendingRecords implements RecordView {
  readonly #base: RecordView;
  readonly #changed = new Map<string, LedgerRecord | null>();
  readonly #totals = new Map<RecordKind, KindTotals>();

  constructor(base: RecordView) {
    this.#base = base;
  }

  get(of: RecordKind, name: string): LedgerRecord | undefined {
    const changed = this.#changed.get(`${of}/${name}`);
    return changed === undefined ? this.#base.get(of, name) : changed ?? undefined;
  }

  totals(of: RecordKind): KindTotals {
    return this.#totals.get(of) ?? this.#base.totals(of);
  }

  add(change: RecordChange): void {
    this.#totals.set(change.of, totalsAfter(this, change));
    this.#changed.set(`${change.of}/${change.name}`, change.record);
  }
}
