/**
 * What the functions inside a zod schema accept, which a JSON Schema cannot see. Patterns have no
 * flags, because those of JSON Schema have none.
 */
export interface WrittenForm {
  /** Matches at least all text that the function accepts. */
  readonly text?: RegExp | undefined;
  /** A key of an object that the function fills in. */
  readonly impliedKey?: string;
}

const forms = new WeakMap<object, WrittenForm>();

/** Marks a function of `preprocess`, `overwrite` or `refine`. */
export function accepting<Step extends object>(form: WrittenForm, step: Step): Step {
  forms.set(step, form);
  return step;
}

export const formOf = (step: object): WrittenForm | undefined => forms.get(step);

const anyCase = (words: string): string =>
  words.replace(/[a-z]/g, (letter) => `[${letter}${letter.toUpperCase()}]`);
const whole = (source: string): RegExp => new RegExp(`^\\s*(${source})\\s*$`);
const amount = '\\d+(\\.\\d+)?\\s*';
const prefix = '([kKmMgGtT][iI]?)?';
const timeUnit = `m|${
  anyCase('ms|s|h|d|w|(msec|millisecond|sec|second|min|minute|hr|hour|day|week)s?')}`;

/** The texts of `parseBytes`, `parseRate` and `parseDurationMs`. */
export const sizePattern = whole(`${amount}${prefix}[bB]?`);
export const ratePattern =
  whole(`${amount}${prefix}${anyCase('(bits?|bps|bytes?|b)?(/s(ec)?)?|none|unlimited')}`);
export const durationPattern = whole(`${amount}|(${amount}(${timeUnit})\\s*)+`);
