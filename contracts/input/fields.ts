/**
 * Schemas for the kinds of field that users write in specs and configuration files. Each message
 * is a noun phrase with an example; problems.ts puts "found X, expected" in front of it.
 */
import { z } from 'zod';
import { limits } from '../limits.ts';
import { formatBytes, parseBytes, parseDurationMs } from '../units.ts';
import { accepting, durationPattern, sizePattern } from './written-forms.ts';

/**
 * Converts text with `parse`. Text that does not parse is left for the schema to refuse. Without
 * `text`, a published JSON Schema accepts any text here.
 */
export const fromText = (parse: (text: string) => unknown, text?: RegExp) =>
  accepting({ text }, (value: unknown): unknown => {
    try {
      return typeof value === 'string' ? parse(value) : value;
    } catch {
      return value;
    }
  });

/** Converts text of this pattern to a number. */
export const fromNumeral = (pattern: RegExp) =>
  fromText((text) => (pattern.test(text) ? Number(text) : text), pattern);

const withoutNull = accepting({}, (value: unknown) => value ?? undefined);

/** Null, and an empty value in YAML, mean the same as leaving the key out. */
export const optional = <S extends z.ZodType>(schema: S) =>
  z.preprocess(withoutNull, schema.optional()).optional();

export const textField = (pattern: RegExp, expected: string) => z.string(expected).regex(pattern);

/** Templates often put numbers in quotes. */
const fromDigits = fromNumeral(/^(0|[1-9]\d*)$/);

export const countField = (min: number, max: number, example: number) => z.preprocess(
  fromDigits, z.int(`a whole number from ${min} to ${max}, e.g. ${example}`).min(min).max(max));

/** A number of bytes, or text such as "2GiB", which is rounded up to a multiple of `textStep`. */
export function sizeField(
  { min = 0, max = Number.MAX_SAFE_INTEGER, example, textStep = 1 }: {
    readonly min?: number; readonly max?: number; readonly example: string;
    readonly textStep?: number;
  },
) {
  const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${formatBytes(min)}`
    : `from ${formatBytes(min)} to ${formatBytes(max)}`;
  const expected = `a size ${range}, e.g. "${example}" (a number without a unit is bytes)`;
  const parse = (text: string): number => {
    const size = parseBytes(text);
    return size < min ? size : Math.ceil(size / textStep) * textStep;
  };
  return z.preprocess(fromText(parse, sizePattern),
    z.int(expected).min(min, { abort: true }).max(max));
}

/** A number of milliseconds, or text such as "12s". */
export const durationField = (min: number, max: number, example: string) => z.preprocess(
  fromText((text) => parseDurationMs(text, 'ms'), durationPattern),
  z.int(`a time from ${min} to ${max} ms, e.g. "${example}"`).min(min).max(max));

export const pathField = z.string('a path, e.g. /etc/novacron/ca.pem')
  .min(1).max(limits.pathLengthMax).refine((text) => !text.includes('\0'));

export const portField = z.preprocess(
  fromDigits, z.int('a port from 0 to 65535, e.g. 7410').min(0).max(65_535));

export const isIpAddress = (text: string): boolean =>
  z.ipv4().safeParse(text).success || z.ipv6().safeParse(text.replace(/%[\w.-]+$/, '')).success;

/** Digits and dots alone are a mistyped IPv4 address, not a name. */
export const isAddressOrName = (text: string): boolean =>
  isIpAddress(text) || (/^[A-Za-z0-9._-]{1,253}$/.test(text) && !/^[\d.]+$/.test(text));

export const addressOrNameField =
  z.string('an IP address or a DNS name, e.g. 192.0.2.11 or h1.example.net')
    .refine(isAddressOrName);

export interface Endpoint {
  readonly address: string;
  readonly port: number;
}

/** Parses "host:7400" or "[::1]:7400"; returns null for anything else. */
export function parseEndpoint(text: string): Endpoint | null {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([A-Za-z0-9._-]{1,253})):(\d{1,5})$/.exec(text);
  const address = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  return address !== undefined && port <= 65_535 ? { address, port } : null;
}

/** An object with `address`, `port` and the keys of `shape`, or the text "address:port". */
export const endpointWith = <Shape extends z.ZodRawShape>(shape: Shape) => z.preprocess(
  fromText((text) => parseEndpoint(text) ?? text, /^\S+:\d{1,5}$/),
  z.strictObject({
    /** IP address or DNS name. The whole object may be written as the text "address:port". */
    address: addressOrNameField,
    /** Port number. */
    port: portField,
    ...shape,
  }, { error: ({ code }) => (code === 'invalid_type'
    ? 'an address and a port, e.g. "192.0.2.11:7400"' : undefined) }));

export const endpointField = endpointWith({});

export const ledgerField = endpointWith({
  /** The other members of a replicated ledger, in any order. Clients find the leader. */
  others: z.array(endpointField).max(6).default([]),
});

/** The closest valid name, or null: "Web01.example.com" becomes "web01-example-com". */
export function proposedName(input: unknown, lengthMax: number): string | null {
  const text = typeof input === 'string' || typeof input === 'number' ? String(input) : '';
  return text.normalize('NFKD').replace(/\p{M}/gu, '').toLowerCase().replace(/[^a-z0-9]+/g, '-')
    .replace(/^-/, '').replace(/^\d/, 'n$&').slice(0, lengthMax).replace(/-$/, '') || null;
}

/** A name of a-z, 0-9 and '-'. The message proposes the closest valid one. */
export const nameField = (lengthMax: number, example: string) => z.string({
  error: ({ input }) => `1 to ${lengthMax} of a-z, 0-9 and '-', starting with a letter, `
    + `e.g. ${proposedName(input, lengthMax) ?? example}`,
}).regex(new RegExp(`^[a-z][a-z0-9-]{0,${lengthMax - 1}}$`));

export const segmentField = nameField(20, 'office');

export const tlsField = z.strictObject({
  /** Certificate of this process (PEM). */
  certPath: pathField,
  /** Private key of that certificate (PEM). */
  keyPath: pathField,
  /** Certificate of the authority (PEM). */
  caPath: pathField,
});

export const usdField = z.number('an amount in US dollars, e.g. 0.08').min(0).max(1e9);

export const repositoryName = z.string()
  .regex(/^[a-z][a-z0-9-]{0,29}$/, "1 to 30 of a-z, 0-9 and '-', starting with a letter");
