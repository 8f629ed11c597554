/** What the providers' tables of real errors share. */
import type { RealError } from './test-cloud.ts';

/** The default status is 400. */
export type Row = Omit<RealError, 'passes' | 'status'> & { readonly status?: number };

export const github = (path: string): string => `https://github.com/${path}`;

export const errorTable = (rows: Record<'passing' | 'lasting', readonly Row[]>): RealError[] => [
  ...rows.passing.map((row) => ({ status: 400, passes: true, ...row })),
  ...rows.lasting.map((row) => ({ status: 400, passes: false, ...row })),
];
