/** Rewrites the configuration of a lost first machine for the one that replaces it. It is pure. */
import { basename } from 'node:path';
import { isLoopbackHost } from '../../temporal/front-config.ts';
import { addressText } from '../config-files.ts';
import { ports } from '../machine.ts';

interface Place {
  readonly name: string;
  readonly address: string;
}

export interface Relocation {
  readonly from: Place;
  readonly to: Place;
  /** Files and directories with their new paths. The longest match wins. */
  readonly paths: ReadonlyMap<string, string>;
}

const publicPorts: readonly number[] =
  [ports.ledger, ports.temporalFront, ports.authority, ports.web, ports.webTemporalUi];

/** If the lost machine was on loopback, what must stay there looks the same but for its port. */
const moves = ({ from }: Relocation, address: unknown, port: unknown): boolean =>
  address === from.address && (!isLoopbackHost(from.address) || publicPorts.includes(Number(port)));

function relocatedPath({ from, to, paths }: Relocation, path: string): string {
  const [old, next] = [...paths].filter(([one]) => `${path}/`.startsWith(`${one}/`))
    .toSorted(([a], [b]) => b.length - a.length)[0] ?? [];
  if (old === undefined) return path;
  const moved = `${next}${path.slice(old.length)}`;
  const [, role, name, ending] =
    /^(ledger|control|temporal|operator|web)-(.+?)((?:-key)?\.pem)$/.exec(basename(moved)) ?? [];
  // The API server's certificate is operator/api, whatever the machine is called.
  if (name !== from.name || /\/api\/operator-api(-key)?\.pem$/.test(moved)) return moved;
  return `${moved.slice(0, -basename(moved).length)}${role}-${to.name}${ending}`;
}

function relocatedText(relocation: Relocation, text: string): string {
  if (text.startsWith('/')) return relocatedPath(relocation, text);
  const [, scheme = '', host = '', port, rest = ''] =
    /^(https?:\/\/)?(\[[^\]]+\]|[^:/]+):(\d+)(\/.*)?$/.exec(text) ?? [];
  return moves(relocation, host.replace(/^\[|\]$/g, ''), port)
    ? `${scheme}${addressText({ address: relocation.to.address, port: Number(port) })}${rest}`
    : text;
}

/** The restored ledger is alone, so its other members are dropped. */
export function relocated<Value>(relocation: Relocation, value: Value, key = ''): Value {
  if (typeof value === 'string') return relocatedText(relocation, value) as Value;
  if (Array.isArray(value)) return value.map((one) => relocated(relocation, one)) as Value;
  if (typeof value !== 'object' || value === null) return value;
  const result: Record<string, unknown> = Object.fromEntries(
    Object.entries(value).map(([name, one]) => [name, relocated(relocation, one, name)]));
  if (key === 'ledger' && 'others' in result) result['others'] = [];
  const isMoved = key === 'ledger' || moves(relocation, result['address'], result['port']);
  return (isMoved && 'address' in result
    ? { ...result, address: relocation.to.address } : result) as Value;
}
