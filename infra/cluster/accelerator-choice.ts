/** Chooses a new host's accelerator. The choice lasts, so a slow probe is not taken as a no. */
import { probeAccelerator } from '../../lib/kvm/accelerator.ts';
import type { AcceleratorReport } from '../../lib/kvm/accelerator.ts';

/** Enough for a nested or overloaded machine. */
const secondTryMs = 90_000;

export async function chooseAccelerator(
  report: (line: string) => void, probe = probeAccelerator,
): Promise<AcceleratorReport> {
  const first = await probe({ fresh: true });
  if (first.hasTimedOut !== true) return first;
  report(`/dev/kvm opens, but the test guest is slow; trying again for ${secondTryMs / 1000} s`);
  const second = await probe({ fresh: true, timeoutMs: secondTryMs });
  if (second.hasTimedOut === true) {
    report('warning: /dev/kvm opens, but its guests hang or this machine is overloaded. '
      + '`novacron doctor --fresh` tests it again');
  }
  return second;
}
