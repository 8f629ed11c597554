/**
 * The reader of every file that users write: VM specs and configuration. It accepts YAML 1.2 and
 * JSON with comments and trailing commas. Errors give a line number but never quote the line,
 * which may hold a secret.
 */
import { closeSync, openSync, readSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { createScanner, getNodeValue, parseTree, printParseErrorCode } from 'jsonc-parser';
import type { Node as JsonNode, ParseError } from 'jsonc-parser';
import {
  Composer, isAlias, isCollection, isNode, isPair, isScalar, Lexer, Parser, visit,
} from 'yaml';
import type { CST, Document, ParsedNode } from 'yaml';
import type { z } from 'zod';
import { CodedError } from '../contracts/failures.ts';
import { depthMax, isTooDeep, tooDeep } from '../contracts/input/nesting.ts';
import { checkInput } from '../contracts/input/problems.ts';
import { formatBytes, mib } from '../contracts/units.ts';

export interface FileLimits {
  readonly bytesMax: number;
}

/** Real files have a few KiB; a spec with the longest cloud-init data has about 40. */
const usualLimits: FileLimits = { bytesMax: 256 * 1024 };
/** Each of the 1,000 VMs of a recovery plan may use several anchors. */
const fileAliasCountMax = 10_000;
const expandedBytesMax = 4 * mib;
/** The library searches all anchors and aliases for each use of an alias, also inside a merge. */
const aliasSearchMax = 3e8;

/** Formats of other tools that users pass by mistake. The first match wins. */
const foreignFormats: readonly (readonly [RegExp, string])[] = [
  [/^\s*<[^]*<domain[\s>]|^\s*<domain[\s>]/, 'a libvirt domain XML file'],
  [/^\s*<[^]*Envelope[\s>]/, 'an OVF descriptor'],
  [/^\s*<(?!<)/, 'an XML file'],
  [/^(scsi|virtio|ide|sata|net)\d+: *\S+[,=]/m, 'a Proxmox VM configuration (qemu-server .conf)'],
  [/^(config\.version|virtualHW\.version) *=/m, 'a VMware .vmx file'],
];

const invalid = (file: string, problem: string, cause?: unknown): CodedError =>
  new CodedError('input/invalid', `${file}: ${problem}`, cause);

/** Standard input does not block once any module has touched `process.stdin`. */
function readWhenReady(descriptor: number, buffer: Buffer): number {
  for (;;) {
    try {
      return readSync(descriptor, buffer);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
    }
  }
}

/** Reads one byte past the limit, so that pipes and devices are bounded as well. */
export function readBounded(file: string, bytesMax: number): Buffer {
  const buffer = Buffer.allocUnsafe(bytesMax + 1);
  // Standard input may be a socket, which cannot be opened again.
  const descriptor = file === '/dev/stdin' ? 0 : openSync(file, 'r');
  try {
    let length = 0;
    for (let count = 1; count > 0 && length < buffer.length; length += count) {
      count = readWhenReady(descriptor, buffer.subarray(length));
    }
    return buffer.subarray(0, length);
  } finally {
    if (descriptor !== 0) closeSync(descriptor);
  }
}

/** Returns the text of a UTF-8 file within the limit, without its byte order mark. */
export function readInputText(file: string, { bytesMax } = usualLimits): string {
  let bytes: Buffer;
  try {
    bytes = readBounded(file, bytesMax);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw invalid(file, `cannot be read (${message.split(',')[0] ?? code})`, error);
  }
  const start = bytes.toString('latin1', 0, 4);
  if (/^(\xff\xfe|\xfe\xff|[ -~]\0[\t-~]\0|\0[ -~]\0[\t-~])/.test(start)) {
    throw invalid(file, 'the file is encoded as UTF-16; save it as UTF-8');
  }
  if (bytes.includes(0)) {
    throw invalid(file, 'this is a binary file, such as a disk image or an OVA archive, not text');
  }
  if (bytes.length > bytesMax) throw invalid(file, `larger than ${bytesMax} bytes`);
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch (error) {
    throw invalid(file, 'the file is not encoded as UTF-8; save it as UTF-8', error);
  }
}

export class SyntaxProblem extends Error {
  readonly offset: number;

  constructor(message: string, offset: number) {
    super(message);
    this.offset = offset;
  }
}

const duplicateKey = (key: unknown, offset: number): SyntaxProblem =>
  new SyntaxProblem(`the key ${JSON.stringify(key)} appears twice; keep one`, offset);

function refuseDuplicateKeys({ type, children = [] }: JsonNode): void {
  const seen = new Set<unknown>();
  for (const child of children) {
    const key: unknown = child.children?.[0]?.value;
    if (type === 'object' && seen.has(key)) throw duplicateKey(key, child.offset);
    seen.add(key);
    refuseDuplicateKeys(child);
  }
}

function refuseDeepJson(text: string): void {
  const scanner = createScanner(text, true);
  for (let depth = 0; scanner.getPosition() < text.length;) {
    scanner.scan();
    const first = text[scanner.getTokenOffset()];
    depth += Number(first === '[' || first === '{') - Number(first === ']' || first === '}');
    if (depth > depthMax) throw new SyntaxProblem(tooDeep, scanner.getTokenOffset());
  }
}

/** Undefined for a text without a value. */
export function jsonTreeOf(text: string): JsonNode | undefined {
  refuseDeepJson(text);
  const errors: ParseError[] = [];
  const tree = parseTree(text, errors, { allowTrailingComma: true, allowEmptyContent: true });
  const [first] = errors;
  if (first !== undefined) {
    const reason = printParseErrorCode(first.error).replace(/\B[A-Z]/g, ' $&').toLowerCase();
    throw new SyntaxProblem(`not JSON: ${reason}`, first.offset);
  }
  if (tree !== undefined) refuseDuplicateKeys(tree);
  return tree;
}

function parseJson(text: string): unknown {
  const tree = jsonTreeOf(text);
  return tree === undefined ? null : getNodeValue(tree);
}

/** The core schema keeps `no` and 52:54:00:12:34:56 as text, even under a %YAML 1.1 directive. */
const yamlOptions =
  { schema: 'core', merge: true, prettyErrors: false, uniqueKeys: false, stringKeys: true };

/** Throws a SyntaxProblem for the first error or ambiguity. */
function checkYaml(document: Document): void {
  const [first] = [...document.errors, ...document.warnings];
  if (first !== undefined) {
    const reason = first.message.replace(/: .*/s, '');
    throw new SyntaxProblem(`not YAML or JSON: ${reason}`, first.pos[0]);
  }
  visit(document, {
    Map: (_key, { items }) => {
      const seen = new Set<unknown>();
      for (const key of items.map((item) => item.key).filter(isScalar)) {
        if (seen.has(key.value)) throw duplicateKey(key.value, key.range?.[0] ?? 0);
        seen.add(key.value);
      }
    },
    Scalar: (_key, { value, source = '', range }) => {
      if (typeof value !== 'number' || !/^[-+]?0\d/.test(source)) return;
      throw new SyntaxProblem('a number with a leading zero may be octal or decimal; '
        + 'remove the zero, or use quotes if it is text', range?.[0] ?? 0);
    },
  });
}

function* yamlTokens(text: string): Generator<CST.Token> {
  const parser = new Parser();
  for (const lexeme of new Lexer().lex(text)) {
    for (const token of parser.next(lexeme)) {
      yield token;
      if (token.type === 'error') return;
    }
    // The stack also holds the document and a scalar.
    if (parser.stack.length > depthMax + 2) throw new SyntaxProblem(tooDeep, parser.offset);
  }
  yield* parser.end();
}

/** At least one document, with its first problems. Throws a SyntaxProblem if it is too deep. */
export function composeYaml(
  text: string, options: ConstructorParameters<typeof Composer>[0],
): Iterable<Document.Parsed> {
  const composer = new Composer(options);
  // The library has no option for this, and a million errors with their stacks take a gigabyte.
  const report = composer['onError'] as (...problem: unknown[]) => void;
  const left = { errors: 100, warnings: 100 };
  composer['onError'] = (source: unknown, code: unknown, message: unknown, isWarning?: boolean) =>
    (left[isWarning ? 'warnings' : 'errors'] -= 1) >= 0 && report(source, code, message, isWarning);
  return composer.compose(yamlTokens(text), true, text.length);
}

/** At least one, which may be empty. Throws a SyntaxProblem. */
export function* yamlDocuments(text: string): Generator<Document.Parsed> {
  for (const document of composeYaml(text, yamlOptions)) {
    checkYaml(document);
    yield document;
  }
}

export const tooLargeExpanded = (bytesMax: number, offset: number): SyntaxProblem =>
  new SyntaxProblem(
    `too large once its aliases are expanded: more than ${formatBytes(bytesMax)}`, offset);

/**
 * Measures without expanding, so that an alias bomb costs no more than its text. The library's own
 * count misses a bomb of empty lists. Throws a SyntaxProblem.
 */
export function expandedBytes(root: ParsedNode | null, aliasCountMax = fileAliasCountMax): number {
  const anchors = new Map<string, { readonly bytes: number; readonly innerUseCount: number }>();
  let [aliasCount, anchorCount, useCount] = [0, 0, 0];
  const measure = (node: unknown): number => {
    if (isPair(node)) return measure(node.key) + measure(node.value);
    if (!isNode(node)) return 0;
    if (isAlias(node)) {
      const { bytes, innerUseCount = 0 } = anchors.get(node.source) ?? {};
      useCount += 1 + innerUseCount;
      if (bytes !== undefined && (aliasCount += 1) <= aliasCountMax) return bytes;
      throw new SyntaxProblem(bytes === undefined
        ? 'the alias has no complete anchor above it; anchors end at ---, so write documents that '
          + 'share one as a list'
        : `more than ${aliasCountMax} aliases; split the file`, node.range?.[0] ?? 0);
    }
    if (node.anchor) anchors.delete(node.anchor);
    const useCountBefore = useCount;
    const bytes = isCollection(node)
      ? node.items.reduce<number>((sum, item) => sum + measure(item), 1)
      : String(node.value).length + 1;
    if (!node.anchor) return bytes;
    anchorCount += 1;
    anchors.set(node.anchor, { bytes, innerUseCount: useCount - useCountBefore });
    return bytes;
  };
  const [total, start] = [measure(root), root?.range[0] ?? 0];
  if (total > expandedBytesMax) throw tooLargeExpanded(expandedBytesMax, start);
  const useCountMax = Math.floor(aliasSearchMax / (aliasCount + anchorCount));
  if (useCount <= useCountMax) return total;
  throw new SyntaxProblem(
    `its aliases are used more than ${useCountMax} times through each other; nest fewer`, start);
}

function parseYaml(text: string): unknown {
  const [document, second] = yamlDocuments(text);
  if (second !== undefined) {
    throw new SyntaxProblem('not YAML or JSON: only one document is allowed', second.range[0]);
  }
  expandedBytes(document?.contents ?? null);
  return JSON.parse(JSON.stringify(document?.toJS({ maxAliasCount: -1 }) ?? null));
}

/** Leftovers of copying from a web page or a chat, which the parsers' messages do not name. */
const pasteMistakes: readonly (readonly [RegExp, string])[] = [
  [/\u00a0/, ' (the line has a no-break space; replace it with a plain one)'],
  [/[“”‘’]/, ' (the line has typographic quotes; replace them with ")'],
  [/^```/, ' (remove the Markdown fence)'],
];

export const pasteHint = (line: string): string =>
  pasteMistakes.find(([pattern]) => pattern.test(line))?.[1] ?? '';

/** Anything else is read as YAML. */
export const looksLikeJson = (text: string): boolean => /^\s*(\/[/*]|\{\s*["/}])/.test(text);

/** The content of a YAML or JSON text; `file` names it in errors. Failure: input/invalid. */
export function parseInputText(given: string, file: string): unknown {
  const text = given.replace(/\r\n?/g, '\n');
  let value: unknown;
  try {
    value = looksLikeJson(text) ? parseJson(text) : parseYaml(text);
  } catch (error) {
    if (error instanceof SyntaxProblem) {
      const line = text.slice(0, error.offset).split('\n').length;
      const hint = pasteHint(text.split('\n')[line - 1] ?? '');
      throw invalid(file, `line ${line}: ${error.message}${hint}`);
    }
    throw invalid(file, `not YAML or JSON: ${(error as Error).message.split('\n')[0]}`, error);
  }
  if (value === null) throw invalid(file, 'the file is empty');
  // Aliases add levels that the text does not show.
  if (isTooDeep(value)) throw invalid(file, tooDeep);
  return value;
}

/** Returns the content of a YAML or JSON file. Failure: input/invalid. */
export function readInputFile(file: string, limits = usualLimits): unknown {
  const text = readInputText(file, limits);
  const foreign = foreignFormats.find(([pattern]) => pattern.test(text));
  if (foreign === undefined) return parseInputText(text, file);
  throw invalid(file, `this is ${foreign[1]}, not a spec (docs/reference/vm-spec.md). `
    + 'Use `novacron vm import FILE` for libvirt, Proxmox and OVF, or create the VM from its disk: '
    + '`novacron vm create NAME --image DISK --memory 2G`');
}

/** Expands `~` and makes a relative path absolute, starting from `folder`. */
export function absolutePath(path: string, folder: string): string {
  if (path === '' || isAbsolute(path)) return path;
  if (/^~(\/|$)/.test(path)) return join(homedir(), path.slice(1));
  if (!path.startsWith('~')) return join(folder, path);
  throw new CodedError('input/invalid', `${path}: ~USER is not expanded; write the full path`);
}

/** Keys that hold paths are recognised by their names. */
const pathKey = new RegExp('(Path|Dir|Directory|Directories|Socket)$'
  + '|^(directory|socket|uefiCode|uefiVars|image|sourceImage|kernel|initrd)$');
export const isPathKey = (key: string): boolean => pathKey.test(key);

/** Makes the paths in a file's content absolute, and drops `$schema` and `description`. */
export function withAbsolutePaths(value: unknown, folder: string, key = ''): unknown {
  if (typeof value === 'string') return isPathKey(key) ? absolutePath(value, folder) : value;
  if (Array.isArray(value)) return value.map((item) => withAbsolutePaths(item, folder, key));
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value)
    .filter(([name]) => key !== '' || (name !== '$schema' && name !== 'description'))
    .map(([name, inner]) => [name, withAbsolutePaths(inner, folder, name)]));
}

/**
 * Reads and validates a configuration file. Relative paths in it start from `folder`, by default
 * the file's own. `$schema` and `description` are ignored. Failure: input/invalid.
 */
export function readConfigFile<S extends z.ZodType>({ path, schema, folder, limits }: {
  readonly path: string; readonly schema: S; readonly folder?: string; readonly limits?: FileLimits;
}): z.infer<S> {
  const source = resolve(path);
  const value = withAbsolutePaths(readInputFile(source, limits), folder ?? dirname(source));
  return checkInput({ schema, value, source });
}
