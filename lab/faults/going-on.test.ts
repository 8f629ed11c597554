import { expect, it } from 'vitest';
import type { MigrationView } from '../../client/temporal/migration.ts';
import { placeIn } from './going-on.ts';

const view = (phase: string, bytesOnWire: number, pagesDone: number | null): MigrationView => ({
  status: { phase, progress: { diskBytesDone: 5, bytesOnWire, etaMs: Math.random() } },
  check: pagesDone === null ? null : { pagesDone }, attempt: 1, lastFailure: null,
}) as unknown as MigrationView;

it('a move has gone on when its phase, its bytes or the pages compared are others', () => {
  const before = placeIn(view('copy-memory', 7, null));
  expect(placeIn(view('copy-memory', 7, null))).toBe(before);
  expect(placeIn(view('copy-memory', 8, null))).not.toBe(before);
  expect(placeIn(view('verify', 7, null))).not.toBe(before);
  expect(placeIn(view('verify', 7, 3))).not.toBe(placeIn(view('verify', 7, 2)));
});
