/** Warnings about valid values that other tools read differently. The values keep their meaning. */
import { formatBytes, formatMillis, gib, parseBytes, rateWarning } from '../../contracts/units.ts';

/** Throws a RangeError for some invalid text, which the value's own reader refuses. */
type Rule = (text: string) => string | null;
/** By the last key of a value's path. */
type Rules = ReadonlyMap<string, Rule>;

const isBare = (text: string): boolean => /^[1-9]\d*$/.test(text);

const size: Rule = (text) => {
  const bytes = parseBytes(text.replace(/^\+/, ''));
  const reading = `${text} is read as ${formatBytes(bytes)}`;
  if (/[kmgt]b$/i.test(text)) {
    return `${reading}; for powers of 1024, as in VMware and Hyper-V, write ${text.slice(0, -1)}`;
  }
  return isBare(text) && bytes < gib
    ? `${reading}; for KiB, as in libvirt, write ${text}K, and for MiB ${text}M` : null;
};

/** A repository's limit may have a rate for each time of day. */
const rates: Rule = (text) =>
  text.split(',').flatMap((part) => rateWarning(part.split('=').at(-1)!) ?? []).join('; ') || null;

const milliseconds: Rule = (text) => (!isBare(text) ? null
  : `${text} is read as milliseconds (${formatMillis(Number(text))}); for seconds write ${text}s`);

/** Proxmox counts downtime in seconds, and QEMU and libvirt in milliseconds. */
const downtime: Rule = (text) => (Number(text) <= 10 ? milliseconds(text) : null);

const interval: Rule = (text) =>
  (isBare(text) ? `${text} is read as seconds; for minutes write ${text}min` : null);

const lifetime: Rule = (text) => {
  if (isBare(text)) return `${text} is read as seconds; for days, as in OpenSSL, write ${text}d`;
  return /^\d+m$/.test(text) ? `${text} is read as minutes, not months; write ${text}in, or days`
    : null;
};

const retention: Rule = (text) => {
  const [tier] = /\b(hour|dai|week|month|year)ly:\d+/.exec(text) ?? [];
  return tier === undefined ? null : `${tier} counts intervals back from the newest point, also `
    + 'those without a point; restic, Borg and Proxmox count only those with a backup';
};

const rulesOf = (rules: Record<string, Rule>): Rules => new Map(Object.entries(rules));

export const optionRules = rulesOf({
  size, memory: size, disk: size, diskSize: size, bandwidth: rates, downtimeBudget: downtime,
  downtimeMargin: downtime, rpo: interval, every: interval, applicationConsistentEvery: interval,
  cooldown: interval, soak: interval, valid: lifetime, certificateLife: lifetime, retention,
  tiers: retention,
});
export const functionRules = rulesOf({ memory: size, timeout: milliseconds, every: milliseconds });
export const specRules =
  rulesOf({ memory: size, size, bytesPerSecond: rates, send: rates, receive: rates });
export const planRules = rulesOf({ rpo: milliseconds, rto: milliseconds, timeout: milliseconds });

/** Each warning starts with the path of its value. */
export function valueWarnings(value: unknown, rules: Rules, path = ''): string[] {
  if (typeof value === 'object' && value !== null && path !== 'labels') {
    return Object.entries(value).flatMap(([key, inner]) =>
      valueWarnings(inner, rules, path === '' ? key : `${path}.${key}`));
  }
  if (typeof value !== 'string' && typeof value !== 'number') return [];
  try {
    const warning = rules.get(path.replace(/^.*\./, ''))?.(String(value).trim()) ?? null;
    return warning === null ? [] : [`${path} ${warning}`];
  } catch (error) {
    if (error instanceof RangeError) return [];
    throw error;
  }
}
