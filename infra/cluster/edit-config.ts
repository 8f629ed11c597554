/** Changes keys of a configuration file that the operator may have edited, and keeps the rest. */
import { statSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { applyEdits, modify } from 'jsonc-parser';
import { parseDocument } from 'yaml';
import { writeFileAtomically } from '../../lib/atomic-file.ts';
import { looksLikeJson, readInputFile, readInputText } from '../../lib/input-file.ts';

/** A value of `undefined` removes the key. */
export interface KeyEdit {
  readonly key: readonly string[];
  readonly value: unknown;
}

const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** The fewest edits that turn `before` into `after`. */
export function editsBetween(before: unknown, after: unknown, key: string[] = []): KeyEdit[] {
  if (isDeepStrictEqual(before, after)) return [];
  if (!isRecord(before) || !isRecord(after)) return [{ key, value: after }];
  return Object.keys({ ...before, ...after })
    .flatMap((name) => editsBetween(before[name], after[name], [...key, name]));
}

function editJson(text: string, { key, value }: KeyEdit): string {
  const formattingOptions = { insertSpaces: true, tabSize: 2 };
  return applyEdits(text, modify(text, [...key], value, { formattingOptions }));
}

function editYaml(text: string, { key, value }: KeyEdit): string {
  const document = parseDocument(text, { schema: 'core' });
  if (value === undefined) document.deleteIn(key);
  else document.setIn(key, document.createNode(value));
  return document.toString();
}

/** Keeps the file's format, comments, mode and owner. */
export async function editConfig(path: string, edits: readonly KeyEdit[]): Promise<void> {
  // The editors name no line for a syntax error, and that of JSON would write on regardless.
  readInputFile(path);
  const text = readInputText(path).replace(/\r(?!\n)/g, '\n');
  const data = edits.reduce(looksLikeJson(text) ? editJson : editYaml, text);
  const { mode, uid, gid } = statSync(path);
  await writeFileAtomically({ path, data, mode: mode & 0o777, owner: { uid, gid } });
}
