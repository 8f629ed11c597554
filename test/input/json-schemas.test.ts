/** The published JSON Schemas under Ajv, against the product's own readers. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Ajv } from 'ajv';
import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { parseAllDocuments } from 'yaml';
import type { z } from 'zod';
import { readDocument } from '../../client/apply/documents.ts';
import { kinds } from '../../client/apply/kinds/index.ts';
import { catalogueFile } from '../../client/catalogue/entry.ts';
import { clustersFile } from '../../client/diagnosis/clusters.ts';
import { operatorConfig } from '../../client/operator-config.ts';
import { schemaNames, schemaText, type SchemaName } from '../../client/schemas/published.ts';
import { cloudConfig } from '../../contracts/cloud/config.ts';
import { priceTable } from '../../contracts/cloud/cost.ts';
import { experimentFile } from '../../contracts/health/experiment.ts';
import { vmRequest } from '../../contracts/input/vm-request.ts';
import { durationPattern, ratePattern, sizePattern } from '../../contracts/input/written-forms.ts';
import { recoveryPlan } from '../../contracts/recovery/plan.ts';
import { parseBytes, parseDurationMs, parseRate } from '../../contracts/units.ts';
import { withAbsolutePaths } from '../../lib/input-file.ts';
import { installationRoot } from '../../lib/installation.ts';
import { fullSpec, samples } from './schema-samples.ts';

const ajv = new Ajv({ allowUnionTypes: true, keywords: ['patternErrorMessage'] });
for (const name of schemaNames) ajv.addSchema(JSON.parse(schemaText(name)), name);

const asFile = (schema: z.ZodType, given = {}) => (value: object): boolean =>
  schema.safeParse(withAbsolutePaths({ ...given, ...value }, '/home/ann')).success;
const product: Record<SchemaName, (value: object) => boolean> = {
  'apply': (value) => 'kind' in readDocument(value, { file: 'a.yaml', line: 1 }),
  'vm': asFile(vmRequest, { name: 'given' }), 'recovery-plan': asFile(recoveryPlan), 'experiment': asFile(experimentFile),
  'catalogue': (value) => catalogueFile.safeParse(value).success,
  'cloud': asFile(cloudConfig), 'cloud-prices': asFile(priceTable), 'clusters': asFile(clustersFile), 'cli-config': asFile(operatorConfig),
};

type Edit = (key: string, value: unknown) => (readonly [string, unknown])[];

/** Copies in which one entry is replaced, each with its description. */
function* variants(node: unknown, edit: Edit): Generator<[string, object]> {
  if (typeof node !== 'object' || node === null) return;
  for (const [key, value] of Object.entries(node)) {
    const put = (name: string, inner: unknown): object => JSON.parse(JSON.stringify(
      Array.isArray(node) ? node.with(Number(key), inner) : { ...node, [key]: undefined, [name]: inner }));
    for (const [name, other] of edit(key, value)) yield [`${name}=${JSON.stringify(other)}`, put(name, other)];
    for (const [what, inner] of variants(value, edit)) yield [`${key}.${what}`, put(key, inner)];
  }
}

const values = [undefined, null, true, false, 0, 1, 7, 0.07, -1, 5_000, 2 ** 31, '', '2', '0.5', '60%', 'x', 'none', 'dhcp', 'local',
  '2GiB', ' 1.5 g ', '100MB/s', '1h 30min', 'a/b', 'h1,h2', '[::1]:80', '2001:DB8::1', [], ['x'], {}];
const otherValues: Edit = (key, value) =>
  [...values, ...typeof value === 'string' ? [value.toUpperCase(), ` ${value} `] : []].map((one) => [key, one]);
const typos: Edit = (key, value) => (/^\d+$/.test(key) ? [] : [[`${key}_`, value]]);

/** Every YAML or JSON document of the manual. A fragment of JSON gets its braces. */
const examples = globSync(['README.md', 'docs/**/*.md'], { cwd: installationRoot }).flatMap((page) =>
  [...readFileSync(join(installationRoot, page), 'utf8').matchAll(/^```(?:yaml|json)\n([^]*?)^```/gm)]
    .flatMap(([, text = '']) => [...parseAllDocuments(text.startsWith('"') ? `{${text}}` : text, { merge: true })])
    .flatMap((document) => document.toJS() as object));

/** Those that the product accepts, alone or as part of a file. */
const examplesOf = (name: SchemaName): object[] => examples.flatMap((example) =>
  [{}, ...samples[name]].map((base) => ({ ...base, ...example })).find(product[name]) ?? []);

describe.each(schemaNames)('the schema %s', (name) => {
  const files = [...samples[name], ...examplesOf(name)];

  it('accepts the samples and the examples of the manual', () => {
    for (const file of files) {
      expect(product[name](file), JSON.stringify(file)).toBe(true);
      expect(ajv.validate(name, file), `${JSON.stringify(file)}: ${ajv.errorsText()}`).toBe(true);
    }
  });

  it('refuses no value that the product accepts', () => {
    const refused = samples[name].flatMap((file) => [...variants(file, otherValues)]
      .flatMap(([what, one]) => (!ajv.validate(name, one) && product[name](one) ? what : [])));
    // Release 0.2.0 reads an empty list there as an empty group, which no editor should propose.
    expect(refused.filter((what) => what !== 'boot=[]')).toEqual([]);
  }, 120_000);

  it('refuses each misspelt key that the product refuses', () => {
    const missed = files.flatMap((file) => [...variants(file, typos)]
      .flatMap(([what, one]) => (ajv.validate(name, one) === product[name](one) ? [] : what)));
    expect(missed).toEqual([]);
  });
});

it('finds the whole files among the examples of the manual', () => {
  const markers: [SchemaName, string][] = [['vm', 'memory'], ['recovery-plan', 'vms'], ['experiment', 'fault'], ['clusters', 'clusters']];
  for (const [name, key] of markers) {
    const marked = examples.filter((one) => key in one && !('kind' in one));
    expect(marked.length).toBeGreaterThan(0);
    expect(examplesOf(name)).toEqual(expect.arrayContaining(marked.map((one) => expect.objectContaining(one))));
  }
});

it('has a sample of each kind', () => {
  expect(samples.apply).toMatchObject(kinds.map(({ kind }) => ({ kind })));
});

it('takes each document of the manual, also in a list, and an empty one', () => {
  const documents = examples.filter((one) => 'kind' in one && !('apiVersion' in one));
  expect(documents.filter((one) => !product.apply(one))).toEqual([]);
  expect([documents, null, [...documents, { kind: 'Vm', name: 'a' }]].map((one) => ajv.validate('apply', one))).toEqual([true, true, false]);
});

it.each([
  { memory: '2GiG' }, { memory: 2048 }, { vcpuCount: 'two' }, { failover: 'auto' }, { firewall: null }, { tpm: 'yes' },
  { health: { checks: [{ tcp: 80 }], interval: '5M' } }, { nics: [{ address: '192.0.2.7' }] },
  { nics: [{ macAddress: '53:54:00:00:00:01' }] }, { boot: { kernel: '/k', firmware: 'uefi' } },
])('refuses %j', (change) => {
  expect([ajv.validate('vm', { ...fullSpec, ...change }), product.vm({ ...fullSpec, ...change })]).toEqual([false, false]);
});

it.each([
  ['size', sizePattern, parseBytes], ['rate', ratePattern, parseRate],
  ['duration', durationPattern, (text: string) => parseDurationMs(text, 's')],
] as const)('has a pattern for exactly the texts of a %s', (_, pattern, parse) => {
  const words = 'k M g T i B b it yte ps /s ec ond m s S in ute h r our d ay w eek milli none unlimited x . 8h'.split(' ');
  const ends = fc.array(fc.constantFrom(' ', ...words), { maxLength: 4 });
  fc.assert(fc.property(fc.constantFrom('', '16', ' 8.5'), ends, (start, end) => {
    const text = start + end.join('');
    if (pattern.test(text)) parse(text);
    else expect(() => parse(text)).toThrow(RangeError);
  }), { numRuns: 3_000 });
});
