import { expect, it } from 'vitest';
import { cargoCauses, excerpt, fileCause } from './gate-causes.mjs';

const output = `successes:

---- expected_panic stdout ----
thread 'expected_panic' (7) panicked at src/lib.rs:1:1:
as expected

failures:

---- udp::conforms stdout ----
hello and identity arrive: 240 ms

thread '<unnamed>' (19324) panicked at transport/tests/support/mod.rs:116:63:
a listener: Address already in use
stack backtrace:
   0: __rustc::rust_begin_unwind

thread 'udp::conforms' (19325) panicked at transport/tests/conformance.rs:160:23:
a thread of the load: Any { .. }

---- returns_an_error stdout ----
Error: Deadline


failures:
    udp::conforms
    returns_an_error

test result: FAILED. 1 passed; 2 failed; 0 ignored
`;

it('finds the first cause of each failed Rust test', () => {
  const causes = cargoCauses(output);
  expect(Object.keys(causes)).toEqual(['udp::conforms', 'returns_an_error']);
  expect(excerpt(causes['udp::conforms'])).toEqual([
    '    panicked at transport/tests/support/mod.rs:116:63:',
    '    a listener: Address already in use',
  ]);
  expect(excerpt(causes['returns_an_error'])).toEqual(['    Error: Deadline']);
});

it('finds the cause of a failed hook, also where files share it', () => {
  const printed = [' FAIL  |e2e| a.test.ts > a lab', ' FAIL  |e2e| b.test.ts [ b.test.ts ]',
    'Error: the lab did not start', ' ❯ lab.ts:2:43'].join('\n');
  expect(['a', 'b', 'c'].map((name) => fileCause(printed, `${name}.test.ts`)))
    .toEqual(['Error: the lab did not start', 'Error: the lab did not start', '']);
});

it('shortens a long message', () => {
  expect(excerpt(`${'x'.repeat(9999)}\n`.repeat(99)))
    .toEqual(Array(4).fill(`    ${'x'.repeat(300)}`));
});
