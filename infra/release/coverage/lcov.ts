/** Sums an LCOV report by folder. Pure. */

export interface LineCount {
  readonly path: string;
  readonly lineCount: number;
  readonly coveredCount: number;
}

/** Rust's unit tests are in the files that they test, and would count as covered code. */
export function testLinesOf(source: string): Set<number> {
  const lines = new Set<number>();
  const modules = /^#\[cfg\(test\)\]\n(?:#\[.*\n)*(?:pub\S* )?mod \w+ \{\n[^]*?^\}/gm;
  for (const { 0: text, index } of source.matchAll(modules)) {
    const first = source.slice(0, index).split('\n').length;
    for (const at of text.split('\n').keys()) lines.add(first + at);
  }
  return lines;
}

export function filesOf(lcov: string, leftOut: (path: string) => Set<number>): LineCount[] {
  return lcov.split(/^SF:/m).slice(1).map((section) => {
    const path = section.slice(0, section.indexOf('\n'));
    const skipped = leftOut(path);
    const lines = [...section.matchAll(/^DA:(\d+),(-?\d+)/gm)]
      .filter(([, line]) => !skipped.has(Number(line)));
    const coveredCount = lines.filter(([, , hits]) => Number(hits) > 0).length;
    return { path, lineCount: lines.length, coveredCount };
  }).filter(({ lineCount }) => lineCount > 0);
}

export const sumOf = (path: string, files: readonly LineCount[]): LineCount => ({
  path, lineCount: files.reduce((sum, { lineCount }) => sum + lineCount, 0),
  coveredCount: files.reduce((sum, { coveredCount }) => sum + coveredCount, 0),
});

export const rowOf = ({ path, lineCount, coveredCount }: LineCount): string[] =>
  [path, String(lineCount), `${(100 * coveredCount / lineCount).toFixed(1)} %`];

/** Each crate and each runner has a row of its own. */
const folderOf = ({ path }: LineCount): string =>
  /^(?:native|runners)\/[^/]+(?=\/)|^[^/]*/.exec(path)![0];

export const foldersOf = (files: readonly LineCount[]): LineCount[] =>
  [...Map.groupBy(files, folderOf)].map(([path, some]) => sumOf(path, some))
    .toSorted((a, b) => a.path.localeCompare(b.path));
