/** Quantities: checked constructors, and the parsers and formatters that every command uses. */
declare const unit: unique symbol;
type Quantity<U extends string> = number & { readonly [unit]?: U };

/** A count of bytes, 0 to 2^53-1. */
export type Bytes = Quantity<'Bytes'>;
/** A count of 4 KiB guest pages. */
export type Pages = Quantity<'Pages'>;
/** Milliseconds; fractions allowed where they were measured. */
export type Millis = Quantity<'Millis'>;
/** Bytes in a second; 0 means "no limit" only where a field's comment says so. */
export type BytesPerSecond = Quantity<'BytesPerSecond'>;

export const pageSizeBytes = 4096;
export const kib = 1024;
export const mib = 1024 * 1024;
export const gib = 1024 * 1024 * 1024;

function whole(value: number, what: string): number {
  if (Number.isSafeInteger(value) && value >= 0) return value;
  throw new RangeError(`${what} must be a whole number from 0 to 2^53-1, got ${value}`);
}

export const bytes = (value: number): Bytes => whole(value, 'bytes');
export const pages = (value: number): Pages => whole(value, 'pages');
export const bytesPerSecond = (value: number): BytesPerSecond => whole(value, 'bytes per second');
export function millis(value: number): Millis {
  if (Number.isFinite(value) && value >= 0) return value;
  throw new RangeError(`milliseconds must be a finite number of at least 0, got ${value}`);
}

const refusal = (text: string, problem: string): RangeError =>
  new RangeError(`${JSON.stringify(text.slice(0, 40))} ${problem}`);

/** K, Ki and KiB are 1024; KB is 1000. Likewise M, G and T. */
function prefixFactor(prefix: string, isBinary: boolean): number {
  return prefix === '' ? 1 : (isBinary ? 1024 : 1000) ** ('kmgt'.indexOf(prefix.toLowerCase()) + 1);
}

/** Rounds to whole bytes. Returns null if that is too large, or would turn a fraction into 0. */
function wholeBytes(value: number): number | null {
  return (value > 0 && value < 1) || !Number.isSafeInteger(Math.round(value))
    ? null : Math.round(value);
}

/**
 * Parses a size such as "512M", "1GiB", "2Gi", "200MB" or "1.5g". K, Ki and KiB are powers of 1024,
 * KB of 1000; a bare number is bytes. Throws a RangeError with examples.
 */
export function parseBytes(text: string): Bytes {
  const [, count, prefix = '', binary, byte] =
    /^(\d+(?:\.\d+)?)\s*(?:([kmgt])(i)?)?(b)?$/i.exec(text.trim()) ?? [];
  const value = wholeBytes(
    Number(count) * prefixFactor(prefix, binary !== undefined || byte === undefined));
  if (value !== null) return value;
  throw refusal(text, 'is not a size: write it like 512M, 1.5GiB or 200MB');
}

const ratePattern = /^(\d+(?:\.\d+)?)\s*(?:([kmgt])(i)?)?(bits?|bps|bytes?|b)?(?:\/s(?:ec)?)?$/i;

/** "Mbit", "Mbps" and "Mb" are bits; "MB" and "MBps" are bytes, and so is a lower-case "mb". */
const isInBits = (prefix: string, unit: string): boolean =>
  /^bit/i.test(unit) || /^b[pP]/.test(unit) || (unit === 'b' && prefix !== prefix.toLowerCase());

/**
 * Parses a rate such as "100MB/s", "12.5MiB", "1Gbit" or "100Mbps" into bytes per second. A bare
 * number is bytes per second; "none" and "unlimited" are 0. Throws a RangeError with examples.
 */
export function parseRate(text: string): BytesPerSecond {
  if (/^(none|unlimited)$/i.test(text.trim())) return 0;
  const [, count, prefix = '', binary, unit = ''] = ratePattern.exec(text.trim()) ?? [];
  const value = wholeBytes(Number(count) * prefixFactor(prefix, binary !== undefined || unit === '')
    / (isInBits(prefix, unit) ? 8 : 1));
  if (value !== null) return value;
  throw refusal(text, 'is not a rate: write it like 100MB/s, 12.5MiB/s, 1Gbit/s or none');
}

/** Returns a warning for a valid rate that its author may have meant differently, or null. */
export function rateWarning(text: string): string | null {
  const rate = parseRate(text);
  const [, count, prefix = '', binary, unit = ''] = ratePattern.exec(text.trim()) ?? [];
  if (prefix === '' && unit === '' && rate > 0 && rate <= mib) {
    return `${text} is read as ${rate} bytes per second; for MiB/s write ${count}M, and for KiB/s, `
      + `as in rsync and Proxmox, ${count}K`;
  }
  // tc reads "mbps" as bytes.
  const isAmbiguous = unit === 'b' || (unit === 'bps' && prefix === prefix.toLowerCase());
  if (!isAmbiguous || prefix === '' || binary !== undefined) return null;
  const [bits, octets] = ['bit', 'B'].map((name) => `${count}${prefix.toUpperCase()}${name}/s`);
  return isInBits(prefix, unit) ? `${text} is read as ${bits}; for bytes write ${octets}`
    : `${text} is read as ${octets}; for bits write ${bits}`;
}

/** A capital M is no unit: it could mean minutes or months. */
const timeUnits: readonly (readonly [RegExp, number])[] = [
  [/^(ms|msecs?|milliseconds?)$/i, 1], [/^(s|secs?|seconds?)$/i, 1_000], [/^m$/, 60_000],
  [/^(mins?|minutes?)$/i, 60_000], [/^(h|hrs?|hours?)$/i, 3_600_000], [/^(d|days?)$/i, 86_400_000],
  [/^(w|weeks?)$/i, 604_800_000],
];

/**
 * Parses a duration such as "500ms", "90 s", "10min", "1h30m" or "1d" into whole milliseconds. A
 * bare number is in `bareUnit`. A bare fraction of a millisecond is refused, because other tools
 * read it as seconds. Throws a RangeError with examples.
 */
export function parseDurationMs(text: string, bareUnit: 'ms' | 's'): Millis {
  const isBare = /^\s*\d+(\.\d+)?\s*$/.test(text);
  if (isBare && bareUnit === 'ms' && !Number.isInteger(Number(text))) {
    throw refusal(text, `needs a unit: write ${text.trim()}s or ${text.trim()}ms`);
  }
  const full = isBare ? text.trim() + bareUnit : text.trim();
  const parts = [...full.matchAll(/(\d+(?:\.\d+)?)\s*([a-z]+)\s*/giy)];
  const total = Math.round(parts.reduce((sum, [, count, name = '']) =>
    sum + Number(count) * (timeUnits.find(([names]) => names.test(name))?.[1] ?? Number.NaN), 0));
  const isAllRead = parts.length > 0 && parts.map(([part]) => part).join('') === full;
  if (isAllRead && Number.isSafeInteger(total)) return total;
  throw refusal(text, 'is not a duration: write it like 500ms, 90s, 10min, 1h30m or 1d');
}

/** "1.5 GiB": three significant digits, binary units. For people only. */
export function formatBytes(value: Bytes): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  let index = 0;
  let rest: number = value;
  while (rest >= 1024 && index < units.length - 1) {
    rest /= 1024;
    index += 1;
  }
  return `${index === 0 ? rest : Number(rest.toPrecision(3))} ${units[index]}`;
}

/** "850 ms", "12.3 s", "4 min 05 s", "2 h 03 min". */
export function formatMillis(value: number): string {
  if (value < 1_000) return `${value < 10 ? Math.round(value * 10) / 10 : Math.round(value)} ms`;
  if (value < 59_950) return `${(value / 1_000).toFixed(1)} s`;
  const seconds = Math.round(value / 1_000);
  const two = (count: number): string => String(count).padStart(2, '0');
  if (seconds < 3_600) return `${Math.floor(seconds / 60)} min ${two(seconds % 60)} s`;
  return `${Math.floor(seconds / 3_600)} h ${two(Math.floor((seconds % 3_600) / 60))} min`;
}

/** For files: exact, unlike `formatBytes`. */
export function sizeText(size: number): string {
  const power = [4, 3, 2, 1].find((one) => size > 0 && size % 1024 ** one === 0) ?? 0;
  return `${size / 1024 ** power}${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}
