import { setImmediate as turn } from 'node:timers/promises';
import { pino } from 'pino';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { overStream } from './stream-source.ts';

/** A session whose socket QEMU has closed already, and a QEMU that the test speaks for. */
function begin(deadlineMs = 60_000) {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const completed = Promise.withResolvers<void>();
  const never = new Promise<never>(() => {});
  const qemu = { completed, endRound: (_ms: number): void => {} };
  const session = {
    carryStream: () => {}, resume: () => {}, setBandwidth: () => {}, waitConverged: () => never,
    finishMemory: async () => ({ digest: 'd' }), snapshot: () => ({}), streamFigures: () => ({}),
  };
  const ports = overStream({ session, vmm: {}, disks: {} } as never, {
    socketPath: '', reason: '', policy: { downtimeBudgetMs: 100, deadlineMs },
    log: pino({ enabled: false }),
    stream: {
      held: never, completed: completed.promise, stampMs: () => null,
      start: (_, onRound) => { qemu.endRound = onRound; },
      finish: () => completed.promise, end: async () => {},
      memory: async () => ({
        pagesSent: 1, zeroPages: 0, bytesLeft: 0, dirtyPagesPerSecond: 1, sentPagesPerSecond: 1 }),
    },
  });
  ports.session.startPreCopy();
  return { qemu, session: ports.session };
}

describe('a source over QEMU\'s stream', () => {
  it('has no record for Quiesced until QEMU calls its migration completed', async () => {
    const { qemu, session } = begin();
    const record = session.finishMemory({ mode: 'pre-copy' });
    expect(await Promise.race([record, turn('none')])).toBe('none');
    qemu.completed.resolve();
    expect(await record).toEqual({ digest: 'd' });
  });

  it('has none of a migration that failed, after which QEMU may resume the VM', async () => {
    const { qemu, session } = begin();
    const record = session.finishMemory({ mode: 'pre-copy' });
    qemu.completed.reject(new Error('failed'));
    await expect(record).rejects.toThrow('failed');
  });

  it('says that flat rounds lead nowhere, and ends them when a new budget fits two', async () => {
    const { qemu, session } = begin();
    for (const ms of [900, 80, 81, 79, 80]) qemu.endRound(ms);
    await vi.advanceTimersByTimeAsync(200);
    expect(session.snapshot()).toMatchObject({
      state: 'pre-copy', round: 5, outlook: 'not-converging', estimatedDowntimeMs: 160 });
    session.setDowntimeBudget(160);
    qemu.endRound(80);
    expect((await session.waitConverged()).reason).toMatch(/round 5 took 80 ms/);
  });

  it('follows a deadline that is changed', async () => {
    const { session } = begin(1_000);
    const decided = vi.fn();
    void session.waitConverged().then(decided);
    session.setDeadline(5_000);
    await vi.advanceTimersByTimeAsync(4_000);
    expect(decided).not.toHaveBeenCalled();
    await vi.advanceTimersByTimeAsync(1_200);
    expect(decided).toHaveBeenCalledWith(expect.objectContaining({ cause: 'deadline' }));
  });

  it('gives up at the deadline', async () => {
    const { session } = begin(1_000);
    await vi.advanceTimersByTimeAsync(1_200);
    expect(await session.waitConverged()).toMatchObject({ decision: 'give-up', cause: 'deadline' });
  });
});
