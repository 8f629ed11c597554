/** The HiGHS solver, compiled to WebAssembly. A call blocks its thread. */
import highsModule from 'highs';
import type { Highs } from 'highs';
import type { Solve } from '../../placement/solver.ts';

/** With `isExact`, a solution that is not proven optimal within the time counts as none. */
export async function loadSolver({ seconds = 3, isExact = false } = {}): Promise<Solve> {
  // Its types describe the CommonJS build, whose default export is one level deeper.
  const highs = await (highsModule as unknown as () => Promise<Highs>)();
  return (program) => {
    const { Status, Columns } = highs.solve(program, { time_limit: seconds, mip_rel_gap: 0 });
    if (Status !== 'Optimal' && (isExact || Status !== 'Time limit reached')) return null;
    return new Set(Object.entries(Columns)
      .filter(([, column]) => (column as { Primal: number }).Primal > 0.5).map(([name]) => name));
  };
}
