/**
 * A description as a tree that knows what was done with each of its parts. A reader takes the
 * values that it keeps; `listRest` lists all others, so none is dropped for being unknown.
 */
import { wholeNumber, type ForeignVm } from './foreign-vm.ts';

/** Attributes that tell one element from another, and hold no secret. */
const telling = ['@type', '@model', '@name', '@dev', '@key'];
/** A label is searched again for each part below it, and the patterns are not all linear. */
const cut = (text = ''): string => text.slice(0, 250);

/** An element or a line; with a name such as `@size`, an attribute or an option. */
export class Part {
  name: string;
  parts: Part[];
  /** What the list calls it when it names one of its parts, such as `vda`. */
  title: string | undefined;
  /** Reading this does not count as keeping it. */
  readonly value: string | undefined;
  state: 'unread' | 'taken' | 'listed' = 'unread';

  constructor(name = '', value = '', parts: Part[] = []) {
    this.name = name;
    this.value = value.trim() || undefined;
    this.parts = parts;
  }

  get exists(): boolean { return this.name !== ''; }

  /** Such as `hostdev pci`. */
  get label(): string {
    const own = cut(this.name.replace('@', ''));
    return this.parts.length === 0 ? own
      : [own, ...telling.map((key) => cut(this.peek(key)))].filter(Boolean).join(' ');
  }

  all(...names: string[]): Part[] {
    return this.parts.filter(({ name }) => names.includes(name));
  }

  /** The first part at a path such as `target/@dev`, or one that does not exist. */
  at(path: string): Part {
    const slash = path.indexOf('/');
    if (slash >= 0) return this.at(path.slice(0, slash)).at(path.slice(slash + 1));
    return path === '' ? this : this.parts.find(({ name }) => name === path) ?? new Part();
  }

  /** The first part of a name that has this value at `path`. */
  where(name: string, path: string, value: string | undefined): Part {
    return this.all(name).find((one) => value !== undefined && one.peek(path) === value)
      ?? new Part();
  }

  descendants(name: string, found: Part[] = []): Part[] {
    for (const one of this.parts) {
      if (one.name === name) found.push(one);
      else one.descendants(name, found);
    }
    return found;
  }

  /** Returns a value and leaves it to be listed. */
  peek(path: string): string | undefined {
    return this.at(path).value;
  }

  /** Returns a value that the caller keeps, whatever it is. */
  take(path = ''): string | undefined {
    const part = this.at(path);
    if (part.state === 'unread') part.state = 'taken';
    return part.value;
  }

  /** Takes a value only if it is one that the caller understands. */
  takeIf(path: string, known: RegExp): string | undefined {
    return known.test(this.peek(path) ?? '') ? this.take(path) : undefined;
  }

  /** Takes a value that is a key of `meanings`, and returns its meaning. */
  choose<const T>(path: string, meanings: Readonly<Record<string, T>>): T | undefined {
    return Object.hasOwn(meanings, this.peek(path) ?? '') ? meanings[this.take(path) ?? '']
      : undefined;
  }

  flag(path: string): boolean | undefined {
    const text = this.takeIf(path, /^(1|on|yes|true|0|off|no|false)$/i);
    return text === undefined ? text : /^(1|on|yes|true)$/i.test(text);
  }

  /** Failure: input/invalid. */
  count(path: string, what = path.replace(/.*[@/]/, '')): number | undefined {
    return wholeNumber(this.take(path), what);
  }

  /** Returns the item of an entry that stands for this part and all below it. */
  listed(item = this.label): string {
    this.state = 'listed';
    return item;
  }
}

/** Patterns over a part's path of labels and its value, such as `/os/acpi/table slic=/a.dat`. */
export interface RestRules {
  /** What a guest may need to boot, to find its disks and cards, or to open its secrets. */
  readonly vital: RegExp;
  /** Parts that share one entry, in which repeated names are counted. */
  readonly groups: readonly (readonly [pattern: RegExp, list: 'change' | 'omit', reason: string])[];
}

export const newAddresses = 'devices keep their order, but get new addresses and numbers';

const isTouched = (part: Part): boolean => part.state !== 'unread' || part.parts.some(isTouched);

/** Free text is never shown, because descriptions hold passwords and keys. */
function shown({ name, label, value = '' }: Part): string {
  const isPlain = /^[\w.:+-]{1,24}$/.test(value) && !/pass|pwd|secret|key|token|value/i.test(name);
  return isPlain ? `${label}${name.startsWith('@') ? '=' : ' '}${value}` : label;
}

const counted = (names: readonly string[]): string => [...Map.groupBy(names, (name) => name)]
  .map(([name, { length }]) => (length > 1 ? `${name} (${length})` : name)).join(', ');

interface Rest {
  readonly part: Part;
  readonly path: string;
  /** The nearest title above it, and the names between that and it. */
  readonly owner: string | undefined;
  readonly within: string;
}

function restOf(here: Rest): Rest[] {
  const { part, path } = here;
  if (part.state === 'listed') return [];
  if (!isTouched(part)) return [here];
  const within = part.title !== undefined || path === '' ? '' : `${here.within}${part.name} `;
  return [
    ...part.state === 'unread' && part.value !== undefined ? [here] : [],
    ...part.parts.flatMap((one) =>
      restOf({ part: one, path: `${path}/${one.label}`, owner: part.title ?? here.owner, within })),
  ];
}

const holds = (pattern: RegExp, part: Part, path: string): boolean =>
  pattern.test(`${path}=${cut(part.value)}`)
  || part.parts.some((one) => holds(pattern, one, `${path}/${one.label}`));

/** Lists each part that the reader has neither taken nor listed. */
export function listRest(vm: ForeignVm, root: Part, { vital, groups }: RestRules): void {
  const reason = 'NovaCron has no such setting';
  const kinds = Map.groupBy(restOf({ part: root, path: '', owner: undefined, within: '' }),
    ({ part, path }) => (holds(vital, part, path) ? 'vital'
      : groups.find(([pattern]) => pattern.test(path)) ?? 'other'));
  const itemOf = (rests: readonly Rest[]): string => [
    counted(rests.map(({ part, within }) => within + shown(part))), rests[0]?.owner ?? [],
  ].flat().join(' of ');
  for (const rest of kinds.get('vital') ?? []) vm.lack(itemOf([rest]), reason);
  const byOwner = Map.groupBy(kinds.get('other') ?? [], (rest) => rest.owner ?? rest);
  for (const rests of byOwner.values()) vm.omit(itemOf(rests), reason);
  for (const group of groups) {
    const [, list, why] = group;
    const labels = kinds.get(group)?.map(({ part }) => part.label);
    if (labels !== undefined) vm[list](counted(labels), why);
  }
}
