/** Reads the texts of files as documents, and checks them without a cluster. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { LineCounter } from 'yaml';
import { z } from 'zod';
import { applyLimits, keyOf, type TextFile } from '../../contracts/apply/report.ts';
import { CodedError } from '../../contracts/failures.ts';
import { tooDeep } from '../../contracts/input/nesting.ts';
import { tryInput, type Problem } from '../../contracts/input/problems.ts';
import { formatBytes } from '../../contracts/units.ts';
import { pasteHint, SyntaxProblem } from '../../lib/input-file.ts';
import { optionRules, planRules, specRules, valueWarnings } from '../input/value-warnings.ts';
import type { Wanted } from './kind.ts';
import { kindNamed, kinds } from './kinds/index.ts';
import { partsOf, type Budget, type Part } from './syntax.ts';
import type { Group } from './values.ts';

export interface Place {
  readonly file: string;
  readonly line: number;
}

export interface Document extends Wanted, Place {
  readonly kind: string;
}

export interface Parsed {
  readonly documents: Document[];
  readonly problems: (Place & { readonly message: string })[];
  readonly warnings: string[];
}

const problemCountMax = 50;
const head = z.object(
  { kind: z.enum(kinds.map(({ kind }) => kind)) }, 'a document with `kind` and `name`');
const warningRules = new Map([...optionRules, ...specRules]);

export const placeText = ({ file, line }: Place): string => `${file}:${line}`;

export function readDocument(given: unknown, place: Place): Document | readonly Problem[] {
  const json = JSON.stringify(given);
  if (Buffer.byteLength(json) > applyLimits.documentBytesMax) {
    const limit = formatBytes(applyLimits.documentBytesMax);
    return [{ path: [], text: () => `the document is larger than ${limit}` }];
  }
  const known = tryInput(head, given);
  if ('problems' in known) return known.problems;
  const { kind, schema } = kindNamed(known.data.kind);
  const parsed = tryInput(schema, given);
  if ('problems' in parsed) return parsed.problems;
  const written = JSON.parse(json) as Group;
  return { ...place, kind, name: parsed.data.name, value: parsed.data, written };
}

function addPart(
  { value, offsetOf }: Part, placeOf: (offset: number) => Place, into: Parsed,
): void {
  if (value === null) return;
  const read = readDocument(value, placeOf(offsetOf([])));
  if (!('kind' in read)) {
    into.problems.push(...read.slice(0, problemCountMax)
      .map(({ path, text }) => ({ ...placeOf(offsetOf(path)), message: text() })));
    return;
  }
  if (into.documents.push(read) > applyLimits.objectCountMax) {
    throw new SyntaxProblem(`more than ${applyLimits.objectCountMax} documents`, offsetOf([]));
  }
  const { plan, ...rest } = read.written;
  const warnings = [...valueWarnings(rest, warningRules), ...valueWarnings({ plan }, planRules)];
  into.warnings.push(...warnings.map((warning) => `${placeText(read)}: ${warning}`));
}

async function addFile(file: TextFile, budget: Budget, into: Parsed): Promise<void> {
  // Joined files have a byte order mark each.
  const text = file.text.replace(/\r\n?/g, '\n').replace(/^\ufeff/gm, '');
  const lines = new LineCounter();
  for (const { index } of text.matchAll(/^|(?<=\n)/g)) lines.addNewLine(index);
  const placeOf = (offset: number): Place =>
    ({ file: file.path, line: lines.linePos(offset).line });
  try {
    for (const part of partsOf(text, budget)) {
      addPart(part, placeOf, into);
      if (into.problems.length >= problemCountMax) return;
      await nextTurn();
    }
  } catch (error) {
    const isOverflow = error instanceof RangeError && error.message.includes('call stack');
    const problem = isOverflow ? new SyntaxProblem(tooDeep, 0) : error;
    if (!(problem instanceof SyntaxProblem)) throw error;
    const place = placeOf(problem.offset);
    const hint = pasteHint(text.split('\n', place.line).at(-1) ?? '');
    into.problems.push({ ...place, message: problem.message + hint });
  }
}

/** An object may have one document for each role of a site. */
export const repeatsIn = (documents: readonly Document[]): Parsed['problems'] =>
  [...Map.groupBy(documents, keyOf).values()].flatMap(([first, ...others]) => {
    const roles = [first, ...others].map((one) => one?.value.onlyAt ?? '').sort().join();
    return roles === 'primary,recovery' ? [] : others.map(({ file, line, kind, name }) =>
      ({ file, line, message: `name: ${kind} ${name} is also defined at ${placeText(first!)}` }));
  });

export async function parseDocuments(files: readonly TextFile[]): Promise<Parsed> {
  const parsed: Parsed = { documents: [], problems: [], warnings: [] };
  const budget = { bytes: applyLimits.bytesMax };
  let bytes = 0;
  for (const file of files) {
    if ((bytes += Buffer.byteLength(file.text)) > applyLimits.bytesMax) {
      parsed.problems.push({ file: file.path, line: 1,
        message: `the files have more than ${formatBytes(applyLimits.bytesMax)} together` });
      break;
    }
    if (parsed.problems.length < problemCountMax) await addFile(file, budget, parsed);
  }
  return { ...parsed, problems: [...parsed.problems, ...repeatsIn(parsed.documents)] };
}

/** Failure: input/invalid, with a line for each problem. */
export function refuseProblems(problems: Parsed['problems']): void {
  if (problems.length === 0) return;
  const lines = problems.slice(0, problemCountMax)
    .map((one) => `${placeText(one)}: ${one.message}`);
  throw new CodedError('input/invalid', [...new Set(lines)].join('\n'));
}
