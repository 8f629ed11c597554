import { expect, it, onTestFinished, vi } from 'vitest';
import { pressPowerButton } from './power-button.ts';

it('presses again until the guest is off, and then no more', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const execute = vi.fn().mockResolvedValueOnce({}).mockRejectedValue(new Error('QEMU has exited'));
  const ended = pressPowerButton(
    { execute }, () => new Promise((resolve) => setTimeout(resolve, 25_000, 'off')));
  await vi.advanceTimersByTimeAsync(60_000);
  expect(await ended).toBe('off');
  expect(execute).toHaveBeenCalledTimes(3);
});
