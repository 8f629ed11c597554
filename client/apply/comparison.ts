/**
 * Compares documents with the cluster, one kind after the other. An apply runs the steps of each
 * kind before it compares the next, so that the next sees their effect.
 */
import { hidden } from '../../contracts/api/audit.ts';
import { applyLimits, isStuck, keyOf, type ObjectChange } from '../../contracts/apply/report.ts';
import { CodedError } from '../../contracts/failures.ts';
import { mapLimited } from '../../lib/map-limited.ts';
import type { Cluster } from './cluster.ts';
import { placeText, type Document } from './documents.ts';
import { held, type Found, type Kind, type OperationId, type Plan, type Step } from './kind.ts';
import { kindNamed, kinds } from './kinds/index.ts';
import { hiddenFields, shownDifference, withoutSecrets, withSecretsOf } from './values.ts';

export interface Subject {
  readonly vm?: string | undefined;
  readonly project?: string | undefined;
}
/** Why the caller may not use an operation, or null. */
export type Denial = (operation: OperationId, subject: Subject) => string | null;

export const subjectOf = (kind: string, name: string, found: Found | undefined): Subject =>
  ({ vm: kind === 'VM' ? name : undefined, project: found?.project });

export interface Terms {
  readonly set?: string | undefined;
  readonly restart?: boolean | undefined;
  readonly prune?: boolean | undefined;
  readonly untracked?: boolean | undefined;
  readonly denial: Denial;
}

export interface Item {
  readonly key: string;
  /** Absent if the files no longer have the object. */
  readonly document?: Document;
  readonly found: Found | undefined;
  readonly plan: Plan;
  /** Null if there is nothing to do or to say. An apply replaces it as it proceeds. */
  change: ObjectChange | null;
}

const absence = { field: 'exists', from: false, to: true };

type Verdict = Pick<ObjectChange, 'state' | 'reason'>;
const blocked = (reason: string): Verdict => ({ state: 'blocked', reason });

/** Gives each object its own document. Failure: input/invalid. */
export async function expand(
  documents: readonly Document[], cluster: Cluster,
): Promise<Document[]> {
  const all: Document[] = [];
  for (const one of documents) {
    const refuse = (why: string): never => {
      throw new CodedError('input/invalid', `${placeText(one)}: ${why}`);
    };
    const values = await kindNamed(one.kind).expand?.(one.value, cluster)
      .catch(({ detail }: CodedError) => refuse(detail)) ?? [one.value];
    if (values.length === 0) cluster.warn?.([`${placeText(one)}: no edge host has that label`]);
    all.push(...values.map((value) => ({ ...one, value, name: value.name })));
    if (all.length > applyLimits.objectCountMax) {
      refuse(`more than ${applyLimits.objectCountMax} objects`);
    }
  }
  return all;
}

function missingConsent(steps: readonly Step[], terms: Terms): Verdict | undefined {
  if (!terms.prune && steps.some(({ deletedDisks = [] }) => deletedDisks.length > 0)) {
    return { state: 'needs-prune' };
  }
  const need = steps.find(({ needs }) => needs && !terms[needs.consent])?.needs;
  return need && { state: `needs-${need.consent}`, reason: need.reason };
}

export class Comparison {
  readonly items = new Map<string, Item>();
  readonly #cluster: Cluster;
  readonly #documents: readonly Document[];
  readonly #terms: Terms;

  /** Takes expanded documents. */
  constructor(cluster: Cluster, documents: readonly Document[], terms: Terms) {
    this.#cluster = cluster;
    this.#documents = documents;
    this.#terms = terms;
  }

  get changes(): ObjectChange[] {
    return [...this.items.values()].flatMap(({ change }) => change ?? []);
  }

  get unchangedCount(): number {
    return [...this.items.values()].filter(({ document, change }) => document && !change).length;
  }

  /** For a comparison that runs no steps. */
  async compareAll(): Promise<this> {
    for (const kind of kinds) await this.compare(kind);
    for (const kind of kinds.toReversed()) await this.findRemoved(kind);
    return this;
  }

  async compare(kind: Kind): Promise<Item[]> {
    const { role = 'primary' } = this.#cluster;
    const documents = this.#documents
      .filter((one) => one.kind === kind.kind && (one.value.onlyAt ?? role) === role);
    if (documents.length === 0) return [];
    const all = await kind.observe(this.#cluster, documents.map(({ name }) => name));
    const items = await mapLimited(documents, 8,
      (document) => this.#itemOf(kind, document, all.get(document.name)));
    for (const item of items) this.items.set(item.key, item);
    if (kind.createsVms && this.#cluster.role === undefined) this.#askForRole(items);
    return items;
  }

  /** The objects of the set that the files no longer have. */
  async findRemoved(kind: Kind): Promise<Item[]> {
    const [{ set, prune, denial }, { applied }] = [this.#terms, this.#cluster];
    if (set === undefined) return [];
    const stated = new Set(this.#documents.map(keyOf));
    const names = [...applied].flatMap(([key, record]) => (record.set === set && !stated.has(key)
      && key.startsWith(`${kind.kind}/`) ? key.slice(kind.kind.length + 1) : []));
    if (names.length === 0) return [];
    const all = await kind.observe(this.#cluster, names);
    const users = new Map(this.#documents.flatMap((one) =>
      (kindNamed(one.kind).uses?.(one.value) ?? []).map((key) => [key, one] as const)));
    const { changes } = this;
    const stuck = changes.find(isStuck);
    const holds = await mapLimited(names.map((name) => all.get(name)), 8, async (found) =>
      found && (found.hold ?? kind.keep?.(found, this.#cluster, changes)));
    return names.flatMap((name, at) => {
      const [key, found] = [keyOf({ ...kind, name }), all.get(name)];
      if (denial(kind.rights.read, subjectOf(kind.kind, name, found)) !== null) return [];
      const isSame = found !== undefined && found.identity === applied.get(key)?.identity;
      const plan =
        { differences: [], steps: isSame && !holds[at] ? kind.remove(name, found) : [] };
      const user = users.get(key);
      const verdict: Verdict = holds[at] ?? (user ? blocked(`${placeText(user)} still uses it`)
        : !prune ? { state: 'needs-prune' }
          : stuck ? blocked(`nothing is pruned until ${keyOf(stuck)} is settled`)
            : { state: 'planned' });
      const change = isSame ? this.#changeOf({ ...kind, name }, 'delete', plan, verdict) : null;
      return this.items.set(key, { key, found, plan, change }).get(key)!;
    });
  }

  /** Nothing shows where a VM without protection runs, but the other VMs are a hint. */
  #askForRole(items: readonly Item[]): void {
    const away = this.changes.find(({ state }) => state === 'elsewhere');
    for (const item of items) {
      if (away === undefined || item.found || item.change?.state !== 'planned') continue;
      item.change = { ...item.change, ...blocked(`${away.name} lives elsewhere, and this may too; `
        + 'state the role of this site once: --role primary or --role recovery') };
    }
  }

  async #planOf(kind: Kind, document: Document, found: Found | undefined): Promise<Plan> {
    const [{ set, denial }, cluster] = [this.#terms, this.#cluster];
    const subject = subjectOf(kind.kind, document.name, found);
    const refusal = denial(kind.rights.read, subject);
    if (refusal !== null) return held('blocked', refusal);
    const { set: owner = set } = cluster.applied.get(keyOf(document)) ?? {};
    if (set !== undefined && owner !== set) {
      return held('blocked', `it belongs to the set ${owner}; to move it, run \`novacron drift `
        + `forget ${keyOf(document)}\``);
    }
    if (found === undefined) {
      return kind.createsVms && cluster.role === 'recovery'
        ? held('elsewhere', 'this is a recovery site') : kind.plan(document, found, cluster);
    }
    if (found.hold) return held(found.hold.state, found.hold.reason);
    // Otherwise a viewer could test guesses of a secret.
    const value = denial(kind.rights.write, subject) === null
      ? document.value : withoutSecrets(document.value);
    const skipped = value === document.value ? [] : hiddenFields(value);
    if (skipped.length > hiddenFields(document.value).length) {
      cluster.warn?.([`${keyOf(document)}: ${skipped.join(', ')} was neither compared nor applied, `
        + `which needs the right to ${kind.rights.write}`]);
    }
    return kind.plan({ ...document, value: withSecretsOf(value, found.fields) }, found, cluster);
  }

  async #missingUse(keys: readonly string[], steps: readonly Step[]): Promise<Verdict | undefined> {
    for (const key of keys) {
      const [item, [kind = '', name = '']] = [this.items.get(key), key.split('/')];
      // A VM no longer needs the images of the disks that it has.
      if (kind === 'Image' && !JSON.stringify(steps).includes(`/${name}"`)) continue;
      const { state = 'done' } = item?.change ?? {};
      if (state === 'elsewhere') return { state, reason: `${name} lives elsewhere` };
      if (state === 'failed' || state === 'blocked') return blocked(`it needs ${key}`);
      if (item !== undefined) continue;
      const all = await this.#cluster.once(kind, () => kindNamed(kind).observe(this.#cluster));
      if (!all.has(name)) return blocked(`neither the files nor the cluster have ${key}`);
    }
    return undefined;
  }

  async #itemOf(kind: Kind, document: Document, found: Found | undefined): Promise<Item> {
    const plan = await this.#planOf(kind, document, found);
    const [key, { steps, hold, warnings = [] }] = [keyOf(document), plan];
    this.#cluster.warn?.(warnings.map((warning) => `${key}: ${warning}`));
    const [secret] = hiddenFields(steps);
    const verdict = steps.length === 0 || (hold && hold.state !== 'waiting') ? hold
      : secret !== undefined ? blocked(`write its ${secret} in place of ${hidden}`)
        : await this.#missingUse(kind.uses?.(document.value) ?? [], steps)
          ?? missingConsent(steps, this.#terms)
          ?? { state: 'planned', reason: steps.find(({ needs }) => needs)?.needs?.reason };
    const action = found === undefined ? 'create' : plan.differences.length > 0 ? 'update' : 'none';
    const change = verdict ? this.#changeOf(document, action, plan, verdict) : null;
    return { key, document, found, plan, change };
  }

  #changeOf(
    { kind, name, file, line }: Pick<ObjectChange, 'kind' | 'name' | 'file' | 'line'>,
    action: ObjectChange['action'], { steps, differences }: Plan, verdict: Verdict,
  ): ObjectChange {
    const { set } = this.#cluster.applied.get(keyOf({ kind, name })) ?? {};
    const head = { kind, name, file, line, set, ...verdict };
    if (head.state === 'elsewhere') {
      return { ...head, action: 'none', operations: [], differences: [] };
    }
    const deletedDisks = steps.flatMap((step) => step.deletedDisks ?? []);
    return {
      ...head, action, operations: steps.map(({ operation }) => operation),
      ...deletedDisks.length > 0 && { deletedDisks },
      differences: (action === 'create' ? [absence] : differences).map(shownDifference),
    };
  }
}
