/** Numbers, times and identifiers as text. */
import { bytes, formatBytes, formatMillis } from '../contracts/units.ts';

export const sizeText = (value: number): string => formatBytes(bytes(Math.round(value)));
export const rateText = (value: number): string => `${sizeText(value)}/s`;
export const spanText = (ms: number | null | undefined): string =>
  (ms == null ? '–' : formatMillis(Math.max(0, ms)));
export const timeText = (ms: number): string =>
  new Date(ms).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'medium' });
export const countText = (count: number, noun: string): string =>
  `${count.toLocaleString()} ${noun}${count === 1 ? '' : 's'}`;

export const sentenceText = (text: string): string =>
  text.replace(/^./, (first) => first.toUpperCase());

/** `copy-memory` and `lastPassMs` become "Copy memory" and "Last pass". */
export const labelText = (name: string): string =>
  sentenceText(name.replace(/Ms$/, '').replaceAll(/-|(?=[A-Z])/g, ' ').toLowerCase());

/** Puts `vm-2` before `vm-10`. */
export const compareNames = new Intl.Collator('en', { numeric: true }).compare;

/** Each word must be part of a value. A `key=value` must match whole: `host=h1` is not h10. */
export function matcher<Row>(filter: string, wordsOf: (row: Row) => string): (row: Row) => boolean {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  return (row) => words.every((word) => {
    const text = ` ${wordsOf(row).toLowerCase()} `;
    return word.includes('=') ? text.includes(` ${word} `)
      : text.replaceAll(/ \S+=/g, ' ').includes(word);
  });
}
