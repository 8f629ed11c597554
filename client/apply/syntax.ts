/** Splits the text of a file into documents, and finds the line of each field. */
import { findNodeAtLocation, getNodeValue } from 'jsonc-parser';
import { isMap, isNode, isScalar, isSeq } from 'yaml';
import { applyLimits } from '../../contracts/apply/report.ts';
import { formatBytes } from '../../contracts/units.ts';
import {
  expandedBytes, jsonTreeOf, looksLikeJson, SyntaxProblem, tooLargeExpanded, yamlDocuments,
} from '../../lib/input-file.ts';

type Path = readonly PropertyKey[];

export interface Part {
  readonly value: unknown;
  /** Where a field is written, or else the nearest group around it. */
  readonly offsetOf: (path: Path) => number;
}

/** What is left for all further files, once their aliases are expanded. */
export interface Budget {
  bytes: number;
}

function yamlOffset(node: unknown, [key, ...rest]: Path): number | undefined {
  if (isSeq(node) && typeof key === 'number') {
    const item = node.items[key];
    return isNode(item) ? yamlOffset(item, rest) ?? item.range?.[0] : undefined;
  }
  const pair = isMap(node)
    ? node.items.find((one) => isScalar(one.key) && one.key.value === key) : undefined;
  return isNode(pair?.key) ? yamlOffset(pair.value, rest) ?? pair.key.range?.[0] : undefined;
}

function* yamlParts(text: string, budget: Budget): Generator<Part> {
  for (const document of yamlDocuments(text)) {
    const { contents } = document;
    const start = contents?.range[0] ?? 0;
    if ((budget.bytes -= expandedBytes(contents, applyLimits.aliasCountMax)) < 0) {
      throw tooLargeExpanded(applyLimits.bytesMax, start);
    }
    let value: unknown;
    try {
      value = document.toJS({ maxAliasCount: -1 });
    } catch (error) {
      throw new SyntaxProblem(`not YAML: ${(error as Error).message}`, start);
    }
    yield { value, offsetOf: (path) => yamlOffset(contents, path) ?? start };
  }
}

function jsonParts(text: string): Part[] {
  const tree = jsonTreeOf(text);
  if (tree === undefined) return [];
  const offsetOf = (path: Path): number =>
    findNodeAtLocation(tree, path as string[])?.offset ?? offsetOf(path.slice(0, -1));
  return [{ value: getNodeValue(tree), offsetOf }];
}

/** Takes text with LF line ends. Throws a SyntaxProblem. */
export function* partsOf(text: string, budget: Budget): Generator<Part> {
  const sections = text.split(/(?<=\n)(?=---[ \t\n])/);
  const long = sections.find(({ length }) => length > applyLimits.partBytesMax);
  if (long !== undefined) {
    throw new SyntaxProblem(
      `more than ${formatBytes(applyLimits.partBytesMax)} without a ---`, text.indexOf(long));
  }
  const isJson = sections.length === 1 && looksLikeJson(text.replace(/^\s*\[/, ''));
  for (const { value, offsetOf } of isJson ? jsonParts(text) : yamlParts(text, budget)) {
    if (!Array.isArray(value)) yield { value, offsetOf };
    else {
      yield* value.map((item: unknown, at): Part =>
        ({ value: item, offsetOf: (path) => offsetOf([at, ...path]) }));
    }
  }
}
