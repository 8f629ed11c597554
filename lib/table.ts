/** Tables as lines of text, for terminals and for Markdown pages. */

export type Cell = string | number;
type Row = readonly Cell[];

export interface TableLayout {
  /** Indexes of the columns that are aligned to the right. */
  readonly right?: readonly number[];
  /** Column widths. Give them when rows are printed one at a time; a longer cell is not cut. */
  readonly widths?: readonly number[];
}

/** One row of a terminal table, with two spaces between columns. */
export const tableRow = (row: Row, { right = [], widths = [] }: TableLayout): string =>
  row.map((cell, column) => {
    const width = widths[column] ?? 0;
    return right.includes(column) ? String(cell).padStart(width) : String(cell).padEnd(width);
  }).join('  ').trimEnd();

/** A terminal table, each column as wide as its widest cell. A header is simply the first row. */
export function textTable(rows: readonly Row[], layout: Pick<TableLayout, 'right'> = {}): string[] {
  const widths: number[] = [];
  for (const row of rows) {
    for (const [column, cell] of row.entries()) {
      widths[column] = Math.max(widths[column] ?? 0, String(cell).length);
    }
  }
  return rows.map((row) => tableRow(row, { ...layout, widths }));
}

const markdownRow = (row: Row): string => `|${row.map((cell) =>
  (cell === '' ? ' ' : ` ${String(cell).replaceAll('|', '\\|')} `)).join('|')}|`;

/** A Markdown table. Cells may hold Markdown; a `|` in one is escaped. */
export const markdownTable = (header: Row, rows: readonly Row[]): string[] =>
  [markdownRow(header), `|${'---|'.repeat(header.length)}`, ...rows.map(markdownRow)];
