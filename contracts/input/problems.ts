/**
 * Validation of user input against a schema. Every problem names the field, the value found and
 * what is expected, and never shows a regular expression or a secret.
 */
import type { z } from 'zod';
import { CodedError } from '../failures.ts';
import { isTooDeep, tooDeep } from './nesting.ts';

const problemCountMax = 20;
const valueLengthMax = 80;
const secretField = /(key|keys|secret|token|password|credentials|userdata|commandline)$/i;

const typeNames: Readonly<Record<string, string>> = {
  string: 'text (put numbers in quotes)', boolean: 'true or false', int: 'a whole number',
  number: 'a number', array: 'a list', object: 'a group of keys', record: 'a group of keys',
};

const oneOf = (values: readonly unknown[]): string =>
  values.map((value) => JSON.stringify(value)).join(' or ');

/** The expectation for fields whose schema has no message of its own. */
function defaultExpectation(issue: z.core.$ZodRawIssue): string | undefined {
  const { origin, options } = issue as { origin?: string; options?: unknown };
  const unit = origin === 'array' ? ' entries' : origin === 'string' ? ' characters' : '';
  switch (issue.code) {
    case 'invalid_type': return typeNames[issue.expected] ?? issue.expected;
    case 'invalid_value': return oneOf(issue.values);
    case 'too_small': return `at least ${issue.minimum}${unit}`;
    case 'too_big': return `at most ${issue.maximum}${unit}`;
    case 'invalid_format': return issue.format === 'regex'
      ? 'another format (see docs/reference)' : `a valid ${issue.format}`;
    case 'invalid_union': return Array.isArray(options) ? oneOf(options) : 'another value';
    default: return undefined;
  }
}

/** Reports a problem that involves several fields, as a complete sentence. */
export function addProblem(
  context: z.core.$RefinementCtx, path: readonly PropertyKey[], message: string,
): void {
  context.addIssue({ code: 'custom', path: [...path], message, params: { isSentence: true } });
}

const valueAt = (root: unknown, path: readonly PropertyKey[]): unknown => path.reduce<unknown>(
  (value, key) => (typeof value === 'object' && value !== null
    ? (value as Record<PropertyKey, unknown>)[key] : value), root);

/** Shortens text and makes its invisible characters, such as a no-break space, visible. */
function visible(text: string): string {
  const escaped = text.replace(/[\p{C}\p{Z}]/gu, (character) =>
    (character === ' ' ? ' ' : `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`));
  return escaped.length > valueLengthMax ? `${escaped.slice(0, valueLengthMax)}…` : escaped;
}

function shown(value: unknown, path: readonly PropertyKey[]): string {
  if (value === undefined) return 'missing';
  if (Array.isArray(value)) return `found a list of ${value.length}`;
  if (typeof value === 'object' && value !== null) return 'found a group of keys';
  if (path.some((key) => secretField.test(String(key)))) return 'not valid';
  // A URL can hold a password or a signature.
  if (/:\/\/.*[@?]/.test(String(value).slice(0, 1_000))) return 'not valid';
  return `found ${visible(typeof value === 'string' ? JSON.stringify(value) : String(value))}`;
}

/** Another name for a field, such as the option that set it. */
type FieldName = (path: readonly PropertyKey[]) => string | undefined;

/** Problems are worded on demand, because hostile input has far more than are shown. */
export interface Problem {
  readonly path: readonly PropertyKey[];
  readonly text: () => string;
}

function problemsOf(issue: z.core.$ZodIssue, input: unknown, fieldName?: FieldName): Problem[] {
  const { path } = issue;
  const at = (): string => (path.length === 0 ? '' : `${fieldName?.(path) ?? path.join('.')}: `);
  if (issue.code === 'unrecognized_keys') {
    return issue.keys.map((key) => ({ path: [...path, key],
      text: () => `${at()}unknown field ${visible(key)}: remove it or correct its name` }));
  }
  if (issue.code === 'custom' && issue.params?.['isSentence'] === true) {
    return [{ path, text: () => at() + issue.message }];
  }
  // An alternative whose problems are all inside the value is the one that the user meant.
  const meant = issue.code === 'invalid_union' ? issue.errors.find((issues) =>
    issues.every((inner) => inner.path.length > 0 || inner.code === 'unrecognized_keys')) : null;
  return meant?.flatMap((inner) =>
    problemsOf({ ...inner, path: [...path, ...inner.path] }, input, fieldName))
    ?? [{ path,
      text: () => `${at()}${shown(valueAt(input, path), path)}, expected ${issue.message}` }];
}

export function tryInput<S extends z.ZodType>(
  schema: S, value: unknown, fieldName?: FieldName,
): { readonly data: z.infer<S> } | { readonly problems: readonly Problem[] } {
  if (isTooDeep(value)) return { problems: [{ path: [], text: () => tooDeep }] };
  let parsed: z.ZodSafeParseResult<z.infer<S>>;
  try {
    parsed = schema.safeParse(value, { error: defaultExpectation });
  } catch (error) {
    // zod compares the `length` even of a value of the wrong type, and that may be any group.
    if (!String(error).includes('Cannot convert object to primitive')) throw error;
    const text = (): string => 'found a group with the key "length", expected text or a list';
    return { problems: [{ path: [], text }] };
  }
  return parsed.success ? { data: parsed.data }
    : { problems: parsed.error.issues.flatMap((issue) => problemsOf(issue, value, fieldName)) };
}

/** Returns the parsed value, or throws `input/invalid` with `source` and every problem. */
export function checkInput<S extends z.ZodType>(
  { schema, value, source, fieldName }: {
    readonly schema: S; readonly value: unknown; readonly source: string;
    readonly fieldName?: FieldName;
  },
): z.infer<S> {
  const parsed = tryInput(schema, value, fieldName);
  if ('data' in parsed) return parsed.data;
  const worded = new Set<string>();
  let more = 0;
  for (const problem of parsed.problems) {
    if (worded.size < problemCountMax) worded.add(problem.text());
    else more += 1;
  }
  throw new CodedError('input/invalid',
    `${source}: ${[...worded].join('; ')}${more > 0 ? `; and ${more} more` : ''}`);
}
