import { expect, it } from 'vitest';
import { runProgram } from './run-program.ts';

/** On a bare machine a move once tried for two minutes to find an address in use, without the tool. */
it('a missing program is no host that does not answer: it is named and never retried', async () => {
  await expect(runProgram(['no-such-program', '-x'], { failure: 'host/unreachable' }))
    .rejects.toMatchObject({ code: 'host/program-missing', detail: 'no-such-program' });
});

it('a program that fails is the failure that the caller names, with what it said', async () => {
  await expect(runProgram(['sh', '-c', 'echo no room >&2; exit 3'], { failure: 'disk/full' }))
    .rejects.toMatchObject({ code: 'disk/full', detail: expect.stringContaining('no room') as string });
  await expect(runProgram(['sh', '-c', 'echo yes; exit 3'], { failure: 'disk/full', answerCodes: [3] }))
    .resolves.toBe('yes\n');
});

it('never returns cut-off output when this process stalls beyond the time limit', async () => {
  // From here the event loop comes to its timers before it reads the output.
  await new Promise((resolve) => { setImmediate(resolve); });
  const output = runProgram(['echo', 'whole'], { failure: 'host/files', timeoutMs: 20 });
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
  await expect(output).rejects.toMatchObject({ code: 'host/files' });
});

it('throws the reason of a cancellation only when the program has ended', async () => {
  const [abort, reason] = [new AbortController(), new Error('cancelled')];
  let pid = 0;
  await expect(runProgram(['sh', '-c', 'trap "" TERM; echo $$; exec sleep 60'], {
    failure: 'host/files', signal: abort.signal,
    onOutput: (text) => {
      pid = Number(text);
      abort.abort(reason);
    },
  })).rejects.toBe(reason);
  expect(() => process.kill(pid, 0)).toThrow('ESRCH');
});
