/** Compares and prints the values of documents, and hides the secrets among them. */
import { stringify } from 'yaml';
import { hidden, secretPath } from '../../contracts/api/audit.ts';
import type { FieldDifference } from '../../contracts/apply/report.ts';
import { differences, isGroup, type SpecChange } from '../../contracts/guest/spec-versions.ts';
import { sizeText } from '../../contracts/units.ts';
import { canonicalJson } from '../../lib/canonical-json.ts';
import { intervalText } from '../parse.ts';

export type Group = Readonly<Record<string, unknown>>;
export type Difference = SpecChange;

/** Drops the keys without a value, as storing does. */
export const plain = <Value extends object>(value: Value): Value =>
  JSON.parse(JSON.stringify(value)) as Value;

export const without = (group: object, ...keys: readonly string[]): Group =>
  Object.fromEntries(Object.entries(group).filter(([key]) => !keys.includes(key)));

/** Compares each field that `wanted` has, as a whole. `read` gives equal values one spelling. */
export const statedDifferences = (
  found: Group, wanted: Group, read = (_key: string, value: unknown): unknown => value,
): Difference[] => Object.entries(wanted).flatMap(([key, to]) => {
  const from = found[key];
  const isSame = to === undefined
    || (from !== undefined && differences(key, read(key, from), read(key, to)).length === 0);
  return isSame ? [] : differences(key, from, to);
});

const timeKeys = new Set([
  'interval', 'timeout', 'startDelay', 'lossMax', 'rpo', 'rto', 'duration', 'recoverWithin',
  'bootTimeout', 'soak', 'downtimeMargin',
]);

/** Health checks, plans and experiments store their times as milliseconds. */
export const withTimeUnits = (value: object): Group => JSON.parse(JSON.stringify(value),
  (key, inner: unknown) => (typeof inner !== 'number' || !timeKeys.has(key) ? inner
    : inner === 0 ? '0s' : intervalText(inner))) as Group;

function isSecret(key: string, text: string): boolean {
  switch (key) {
    case 'secretKey': return true;
    case 'cloudInitUserData': return text.trim() !== '#cloud-config';
    case 'commandLine': return secretPath.test(text) || /:\/\/[^\s/]*@|\?/.test(text);
    case 'url': return text.includes('?');
    case 'path': return text.includes('?') && secretPath.test(text);
    default: return false;
  }
}

type Replace = (text: string, path: readonly string[]) => unknown;

export function mapTexts(value: unknown, replace: Replace, path: readonly string[] = []): unknown {
  if (typeof value === 'string') return replace(value, path);
  if (Array.isArray(value)) {
    return value.map((one, at) => mapTexts(one, replace, [...path, `${at}`]));
  }
  return !isGroup(value) ? value : Object.fromEntries(Object.entries(value)
    .map(([key, inner]) => [key, mapTexts(inner, replace, [...path, key])]));
}

/** The path of an HTTP check must start with a slash. */
const markFor = (key: string): string => (key === 'path' ? `/${hidden}` : hidden);
const isMark = (text: string, path: readonly string[]): boolean =>
  text === markFor(path.at(-1) ?? '');

export const withoutSecrets = <Value>(value: Value, field = ''): Value =>
  mapTexts(value, (text, path) =>
    (isSecret(path.at(-1)!, text) ? markFor(path.at(-1)!) : text), field.split('.')) as Value;

const valueAt = (root: unknown, path: readonly string[]): unknown =>
  path.reduce((group, key) => (group as Group | undefined)?.[key], root);

/** A hidden value stands for the secret that the cluster has in the same place. */
export const withSecretsOf = <Value>(value: Value, found: Group): Value =>
  mapTexts(value, (text, path) => {
    if (!isMark(text, path)) return text;
    // Positions mean the same only while a list is unchanged.
    const end = path.findLastIndex((key) => /^\d+$/.test(key));
    const [list, old] = [value, found]
      .map((root) => withoutSecrets(valueAt(root, path.slice(0, end))));
    const isMoved = end >= 0 && canonicalJson(list) !== canonicalJson(old);
    return isMoved ? text : valueAt(found, path) ?? text;
  }) as Value;

export function hiddenFields(value: unknown): string[] {
  const fields: string[] = [];
  mapTexts(value, (text, path) => isMark(text, path) && fields.push(path.at(-1)!));
  return fields;
}

/** Makes the name of an image a valid path, until the hosts tell the real one. */
export const byName = '/.by-name/';

function valueText(field: string, given: unknown): string | undefined {
  const value = mapTexts(withoutSecrets(given, field), (text) => text.replace(byName, ''));
  if (value === null || typeof value === 'string') return value ?? undefined;
  return typeof value === 'number' && field.endsWith('Bytes') ? sizeText(value)
    : stringify(value, { collectionStyle: 'flow', flowCollectionPadding: false, lineWidth: 0 })
      .trim();
}

/** The short name, as documents and `vm edit` have it. */
export const fieldText = (field: string): string =>
  field.replace(/^(memory|disks\.\w+\.size)Bytes$/, '$1');

export const shownDifference = ({ field, from, to }: Difference): FieldDifference =>
  ({ field: fieldText(field), from: valueText(field, from), to: valueText(field, to) });
