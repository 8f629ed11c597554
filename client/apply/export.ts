/** Writes the cluster's objects as documents, with one file for each kind. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { stringify } from 'yaml';
import type { ExportedFiles } from '../../contracts/apply/report.ts';
import { isGroup } from '../../contracts/guest/spec-versions.ts';
import { canonicalJson } from '../../lib/canonical-json.ts';
import type { Cluster } from './cluster.ts';
import { subjectOf, type Denial } from './comparison.ts';
import { readDocument } from './documents.ts';
import { kindNamed, kinds } from './kinds/index.ts';
import { hiddenFields, plain, withoutSecrets, type Group } from './values.ts';

const fileOf = (kind: string): string =>
  `${kind.replace(/(?<=[a-z])[A-Z]/g, '-$&').replace(/s$/, '').replace(/ch$/, 'che')}s.yaml`
    .toLowerCase();

/** Nested keys are sorted, because their stored order depends on how the object came about. */
const ordered = (fields: Group): Group => Object.fromEntries(Object.entries(plain(fields))
  .map(([key, value]) => [key, JSON.parse(canonicalJson(value), (_, inner: unknown) =>
    (isGroup(inner) ? { name: undefined, ...inner } : inner))]));

function warningsOf(document: Group): string[] {
  const read = readDocument(document, { file: '', line: 1 });
  return [
    ...hiddenFields(document).map((field) => `${field} is hidden; another cluster needs its value`),
    ...'kind' in read ? [] : read.map(({ text }) => `correct it before you apply it: ${text()}`),
  ];
}

export async function exportCluster(
  given: Cluster, denial: Denial, only?: string,
): Promise<ExportedFiles> {
  const result: ExportedFiles = { files: [], count: 0, warnings: [] };
  const cluster: Cluster = { ...given, warn: (more) => void result.warnings.push(...more) };
  for (const one of only === undefined ? kinds : [kindNamed(only)]) {
    const [{ kind, rights }, texts] = [one, [] as string[]];
    const all = [...await one.observe(cluster)].sort(([a], [b]) => (a < b ? -1 : 1));
    for (const [name, found] of all) {
      if (denial(rights.read, subjectOf(kind, name, found)) !== null) continue;
      if (found.hold?.state === 'elsewhere') {
        result.warnings.push(`${kind}/${name} is left out: ${found.hold.reason}`);
      }
      if (found.hold) continue;
      const document = { kind, name, ...withoutSecrets(plain(ordered(found.fields))) };
      result.warnings.push(...warningsOf(document).map((text) => `${kind}/${name}: ${text}`));
      // Readers of YAML 1.1 take an unquoted MAC address for a number.
      texts.push(stringify(document, { lineWidth: 0, compat: 'yaml-1.1' }));
      await nextTurn();
    }
    result.count += texts.length;
    if (texts.length > 0) result.files.push({ path: fileOf(kind), text: texts.join('---\n') });
  }
  return result;
}
