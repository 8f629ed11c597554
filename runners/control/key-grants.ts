/** Records in the ledger which hosts get the keys of VMs that they do not own. */
import { codedActivities, withHeartbeat } from '../../activities/coded-activity.ts';
import { hasCode } from '../../client/failure-of-error.ts';
import {
  readRecord, readRecords, writeRecord, type RecordLedger,
} from '../../client/ledger/records.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import { replicatingHost } from '../../contracts/libvirt/residence.ts';
import { timing } from '../../contracts/limits.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import { isInForce } from '../../contracts/recovery/key-grants.ts';
import type { KeyGrant, KeyGrantActivities } from '../../contracts/recovery/key-grants.ts';
import type { RecoveryControlActivities, VmSurvey } from '../../contracts/recovery/recovery.ts';
import { nameKey } from '../../contracts/vm-index/query.ts';
import { findForWorkflow } from '../../lib/repository/find-point.ts';
import { repositoryOf, type Cluster } from '../../lib/repository/registry.ts';

const of = 'key-grant';
const hourMs = 3_600_000;
const lifeMs = { search: hourMs, recovery: 24 * hourMs, salvage: 90 * 24 * hourMs };
/** A recovery may be waiting; the next grant goes on. */
const sweptCountMax = 50;

class KeyGrants {
  readonly #ledger: Ledger & RecordLedger;
  #sweepAtMs = 0;

  constructor(ledger: Ledger & RecordLedger) {
    this.#ledger = ledger;
  }

  /** Also in format 1, which may be upgraded while the grant lasts. */
  async add(grant: KeyGrant): Promise<void> {
    const name = [grant.host, grant.vm, grant.purpose, 'copy' in grant ? grant.copy.vm : []]
      .flat().join('/');
    try {
      if (Date.now() >= this.#sweepAtMs) await this.#sweep();
      for (let written; written === undefined;) {
        const ifVersion = (await readRecord(this.#ledger, of, name))?.version ?? 0;
        written = await writeRecord(this.#ledger, { of, name, value: grant, ifVersion });
      }
    } catch (error) {
      // Such a ledger has no shares, so its hosts have the whole key.
      if (!hasCode(error, 'ownership/outdated')) throw error;
    }
  }

  addTimed(purpose: keyof typeof lifeMs, { host, vm }: Pick<KeyGrant, 'host' | 'vm'>) {
    return this.add({ host, vm, purpose, untilMs: Date.now() + lifeMs[purpose] });
  }

  /** Only frees space: the ledger ignores a grant that has ended. */
  async #sweep(): Promise<void> {
    const nowMs = Date.now();
    this.#sweepAtMs = nowMs + hourMs;
    const { records } = await readRecords<KeyGrant>(this.#ledger, { of });
    const all = records.map(({ value }) => value);
    const keys = all.flatMap((one) => ('copy' in one ? nameKey(one.copy.vm) : []));
    const entries = new Map((await this.#ledger.listVms({ keys })).map((one) => [one.vm, one]));
    const ended = records.filter(({ value }) =>
      !isInForce(value, all, { nowMs, entryOf: (vm) => entries.get(vm) }));
    await Promise.all(ended.slice(0, sweptCountMax).map(({ name, version: ifVersion }) =>
      writeRecord(this.#ledger, { of, name, value: null, ifVersion })));
    if (ended.length > sweptCountMax) this.#sweepAtMs = nowMs;
  }
}

/** The hosts of this site that may return with writes that the repository lacks. */
async function formerHosts(ledger: Ledger, { vm, writer }: VmSurvey): Promise<HostName[]> {
  const entry = await ledger.readVm(vm);
  if (entry !== null) {
    const { previous, phase } = entry;
    const mayHaveDisks = phase === 'unsettled' || previous === writer;
    return [replicatingHost(entry), mayHaveDisks ? previous : null].filter((host) => host !== null);
  }
  // The VM was deleted without its host. One that answers only shares a name with the writer.
  const isLost = (await ledger.listHosts()).some(({ facts, silentForMs }) =>
    facts.name === writer && (silentForMs ?? Infinity) > timing.hostSilentMsMax);
  return isLost ? [writer as HostName] : [];
}

export function withKeyGrants(
  recovery: RecoveryControlActivities,
  { ledger, payloadKeysPath }: Cluster & { readonly ledger: RecordLedger },
): RecoveryControlActivities & KeyGrantActivities {
  const grants = new KeyGrants(ledger);
  const { grantSalvage, ...activities } = codedActivities<KeyGrantActivities & {
    readonly grantSalvage: (survey: VmSurvey) => Promise<void>;
  }>({
    grantKeys: ({ host, vm, ...wanted }) => withHeartbeat(async () => {
      if (!('copy' in wanted)) {
        // A drill reads a whole point, which can take as long as a recovery.
        const untilMs = Date.now() + lifeMs.recovery;
        return grants.add({ host, vm, purpose: wanted.purpose ?? 'recovery', untilMs });
      }
      const { copy } = wanted;
      const entry = await ledger.readVm(copy);
      if (entry === null) throw new CodedError('vm/unknown', copy);
      const { createdAtMs } = entry;
      return grants.add({ host, vm, purpose: 'copy', copy: { vm: copy, createdAtMs } });
    }),
    findPointForHost: (search) => withHeartbeat(async (signal) => {
      const known = (await ledger.listRepositories()).find((one) => one.name === search.repository);
      if (known?.keyShares === undefined) return null;
      const store = repositoryOf(known, payloadKeysPath).withSignal(signal);
      try {
        return await findForWorkflow(store, { ...search, entry: await ledger.readVm(search.vm) });
      } catch (error) {
        // A restore has to work with a store that only the hosts reach.
        const isOutOfReach = hasCode(error,
          'repository/unreachable', 'repository/refused', 'host/program-missing');
        if (!isOutOfReach) throw error;
        await grants.addTimed('search', search);
        return null;
      }
    }),
    grantSalvage: (survey) => withHeartbeat(async () => {
      for (const host of await formerHosts(ledger, survey)) {
        await grants.addTimed('salvage', { host, vm: survey.vm });
      }
    }),
  });
  return {
    ...recovery, ...activities,
    sealBranch: (input) => grantSalvage(input.survey).then(() => recovery.sealBranch(input)),
  };
}
