/** The records of one pool during a pass. Each write is a compare-and-set. */
import { readRecord, writeRecords } from '../../../client/ledger/records.ts';
import type { RecordLedger, RecordWrite } from '../../../client/ledger/records.ts';
import type { LedgerRecord } from '../../../contracts/api/records.ts';
import { firstState, heartbeatMsOf } from '../../../contracts/pools/pool.ts';
import type { Pool, PoolState, Revision } from '../../../contracts/pools/pool.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';
import { tolerance } from './size-rule.ts';

/** The user or another pass has changed a record, so this pass must begin again. */
export class Overtaken extends Error {}

type Kind = 'pool' | 'pool-state' | 'pool-revision';

/** A steady pool must not fill the ledger's log. */
function isWorthWriting({ settings }: Pool, before: PoolState, after: PoolState): boolean {
  const essence = (state: PoolState): string =>
    canonicalJson({ ...state, checkedAtMs: 0, load: state.load === null });
  return essence(before) !== essence(after)
    || after.checkedAtMs - before.checkedAtMs >= heartbeatMsOf(after)
    || Math.abs((after.load ?? 0) - (before.load ?? 0))
      > tolerance * (settings.cpu ?? settings.perMember ?? 0);
}

export class StateStore {
  state: PoolState;
  proven: Revision | undefined;
  readonly #ledger: RecordLedger;
  readonly #pool: Pool;
  readonly #versions: Record<Kind, number>;

  private constructor(
    ledger: RecordLedger, { value: pool, version }: LedgerRecord<Pool>,
    state?: LedgerRecord<PoolState>, proven?: LedgerRecord<Revision>,
  ) {
    [this.#ledger, this.#pool, this.proven] = [ledger, pool, proven?.value];
    this.state = state?.value ?? firstState(pool, Date.now());
    this.#versions =
      { pool: version, 'pool-state': state?.version ?? 0, 'pool-revision': proven?.version ?? 0 };
  }

  static async open(ledger: RecordLedger, pool: LedgerRecord<Pool>): Promise<StateStore> {
    return new StateStore(ledger, pool, await readRecord(ledger, 'pool-state', pool.name),
      await readRecord(ledger, 'pool-revision', pool.name));
  }

  /** `revision` is that of new members. It is kept once the state calls it proven. */
  async save(state: PoolState, revision: Revision | undefined): Promise<void> {
    const isNewProof = revision?.id === state.provenRevision
      && canonicalJson(revision) !== canonicalJson(this.proven ?? null);
    if (!isNewProof && !isWorthWriting(this.#pool, this.state, state)) return;
    // Writing the pool unchanged only compares it, so that no decision follows a pause.
    await this.#write(
      { pool: this.#pool, 'pool-state': state, ...isNewProof && { 'pool-revision': revision } });
    this.state = state;
    if (isNewProof) this.proven = revision;
  }

  async confirm(): Promise<void> {
    const record = await readRecord(this.#ledger, 'pool-state', this.#pool.name);
    if (record?.version !== this.#versions['pool-state']) throw new Overtaken();
  }

  removePool(): Promise<void> {
    return this.#write({ 'pool-state': null, 'pool-revision': null, pool: null });
  }

  async #write(values: { readonly [Of in Kind]?: unknown }): Promise<void> {
    const kinds = Object.keys(values) as Kind[];
    const versions = await writeRecords(this.#ledger, kinds.map((of): RecordWrite =>
      ({ of, name: this.#pool.name, value: values[of], ifVersion: this.#versions[of] })));
    if (versions.length < kinds.length) throw new Overtaken();
    for (const [at, of] of kinds.entries()) this.#versions[of] = versions[at]!;
  }
}
