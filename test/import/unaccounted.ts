/**
 * Finds the values of a description that an import neither keeps nor lists, from outside: it
 * changes one at a time and compares the plans (docs/testing/imports.md).
 */
import { deepStrictEqual } from 'node:assert';
import { globSync, readFileSync } from 'node:fs';
import { DOMParser, type Element } from '@xmldom/xmldom';
import type { ForeignVm } from '../../client/vm-import/readers/foreign-vm.ts';
import { readLibvirt } from '../../client/vm-import/readers/libvirt.ts';
import { readOvf } from '../../client/vm-import/readers/ovf.ts';
import { Part } from '../../client/vm-import/readers/part.ts';
import { readProxmox } from '../../client/vm-import/readers/proxmox.ts';
import { specOf } from '../../client/vm-import/readers/spec-of.ts';
import { parseXml } from '../../client/vm-import/readers/xml.ts';
import { CodedError } from '../../contracts/failures.ts';

/** An XML element or attribute, or a section, line or option of Proxmox. */
interface Piece {
  readonly name: string;
  readonly value: string;
  readonly pieces: readonly Piece[];
}
const piece = (name: string, value = '', pieces: Piece[] = []): Piece => ({ name, value: value.trim(), pieces });

const ofXml = ({ localName, attributes, childNodes }: Element): Piece => piece(localName ?? '',
  [...childNodes].flatMap(({ nodeType, nodeValue }) => ([3, 4].includes(nodeType) ? nodeValue : [])).join(''),
  [...[...attributes].filter(({ name }) => !name.startsWith('xmlns')).map((one) => piece(`@${one.localName}`, one.value)),
    ...[...childNodes].filter(({ nodeType }) => nodeType === 1).map((node) => ofXml(node as Element))]);
const asPart = ({ name, value, pieces }: Piece): Part => new Part(name, value, pieces.map(asPart));

function ofProxmox(text: string): Piece {
  const [current = '', ...sections] = text.split(/^(?=\[)/m);
  const lines = (section: string): Piece[] => [...section.matchAll(/^([\w-]+:)(.*)/gm)].map(([, key = '', options = '']) =>
    piece(key, '', options.trim().split(',').map((one) => piece(/^[\w-]+=/.exec(one)?.[0] ?? '', one.replace(/^[\w-]+=/, '')))));
  return piece('', '', [...lines(current), .../^#/m.test(current) ? [piece('#', 'notes')] : [],
    ...sections.map((section) => piece(`${section.split('\n')[0]}\n`, '', lines(section)))]);
}
const asText = ({ name, value, pieces }: Piece): string =>
  name + value + pieces.map(asText).join(name.endsWith(':') ? ',' : '\n');

const read = (source: Part | string): ForeignVm => (typeof source === 'string' ? readProxmox(source, '1.conf')
  : (source.name === 'domain' ? readLibvirt : readOvf)(source));

/** What an import would do and say, or null if it is refused. */
function planOf(readVm: () => ForeignVm) {
  try {
    const vm = readVm();
    return { result: JSON.stringify([specOf(vm, {}), vm.files, vm.drives.map(({ file }) => file)]),
      lists: [...vm.changed, ...vm.leftOut].map((entry) => JSON.stringify(entry)).sort().join() };
  } catch (error) {
    if (error instanceof CodedError) return null;
    throw error;
  }
}

const hasValue = ({ value, pieces }: Piece): boolean => value !== '' || pieces.length === 0;
const sizeOf = (one: Piece): number => one.pieces.reduce((sum, inner) => sum + sizeOf(inner), Number(hasValue(one)));

/**
 * Null for a description that is refused. Elements in `passed` are not tried again at the same path.
 * `fault` lets a test damage what the reader returns.
 */
export function account(text: string, { passed = new Set<string>(), fault = (vm: ForeignVm) => vm } = {}) {
  const isXml = /^\s*</.test(text);
  const plan = planOf(() => fault(read(isXml ? parseXml(text) : text)));
  if (plan === null) return null;
  const root = isXml ? ofXml(new DOMParser().parseFromString(text.trim(), 'text/xml').documentElement!) : ofProxmox(text);
  const planNow = () => planOf(() => fault(read(isXml ? asPart(root) : asText(root))));
  deepStrictEqual(planNow(), plan);
  const planWith = (one: Piece, change: Partial<Piece>) => {
    const before = { ...one };
    Object.assign(one, change);
    const other = planNow();
    Object.assign(one, before);
    return other;
  };
  const isSame = (other: typeof plan | null): boolean => other?.lists === plan.lists && other.result === plan.result;
  const visit = (parent: Piece, path: string): string[] => parent.pieces.flatMap((one) => {
    const [here, { value, pieces }] = [`${path}/${one.name}`, one];
    const hasEntry = (): boolean =>
      (planWith(parent, { pieces: parent.pieces.filter((other) => other !== one) }) ?? plan).lists !== plan.lists;
    const key = here + JSON.stringify(one);
    // An entry stands for a whole element only if it covers even an unknown child.
    const isWhole = pieces.length > 0 && (passed.has(key) || (isSame(planWith(one, { pieces: [...pieces, piece('zz')] })) && hasEntry()));
    const isAccounted = isWhole || !hasValue(one)
      || !isSame(planWith(one, { value: /^\d+$/.test(value) ? String(2 * Number(value) + 7) : 'zz' })) || hasEntry();
    const neither = [...isAccounted ? [] : [`${here} ${value}`], ...isWhole ? [] : visit(one, here)];
    if (neither.length === 0) passed.add(key);
    return neither;
  });
  return { count: sizeOf(root), neither: visit(root, '') };
}

if (import.meta.main) {
  for (const pattern of process.argv.slice(2)) {
    const [totals, passed] = [{ files: 0, refused: 0, values: 0, neither: 0 }, new Set<string>()];
    for (const file of globSync(pattern)) {
      const found = account(readFileSync(file, 'utf8'), { passed });
      totals.files += 1;
      totals.refused += Number(found === null);
      totals.values += found?.count ?? 0;
      totals.neither += found?.neither.length ?? 0;
      for (const path of found?.neither ?? []) console.info(`${file}: ${path}`);
    }
    console.info(pattern, totals);
  }
}
