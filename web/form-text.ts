/** Reads what users type into forms. A form shows the message of an error. */
import type { FormField } from '../contracts/api/catalog.ts';
import { parseBytes } from '../contracts/units.ts';

export type Labels = Readonly<Record<string, string>>;

export const readWords = (text: string): string[] => text.split(/[\s,]+/).filter(Boolean);

export const readLabels = (text = ''): Labels =>
  Object.fromEntries(readWords(text).map((pair) => {
    const [, key, value] = /^([^=]+)=(.+)$/.exec(pair) ?? [];
    if (key === undefined) throw new Error(`Write ${pair} as key=value, such as tier=db`);
    return [key, value!];
  }));

export function readCount(text: string): number {
  if (/^\d+$/.test(text)) return Number(text);
  throw new Error(`"${text}" is not a whole number`);
}

export function readSize(text: string): number {
  if (/\D$/.test(text)) return parseBytes(text);
  throw new Error(`Write ${text} with its unit, such as ${text}G`);
}

/** Text that is no number is sent as it is, so that the server names the mistake. */
export const readers: Record<FormField['kind'], (text: string) => unknown> = {
  text: (text) => text, switch: () => true, list: readWords,
  number: (text) => (Number.isFinite(Number(text)) ? Number(text) : text),
};
