/** Asks a guest to shut down. */
import type { QmpClient } from './client.ts';

const pressIntervalMs = 10_000;

/** Repeats the press until `untilOff` ends, because a guest misses one while it boots. */
export async function pressPowerButton<Result>(
  qmp: Pick<QmpClient, 'execute'>, untilOff: () => Promise<Result>,
): Promise<Result> {
  const press = (): Promise<unknown> => qmp.execute('system_powerdown');
  await press();
  // A later press fails if QEMU is exiting.
  const timer = setInterval(() => void press().catch(() => undefined), pressIntervalMs);
  try {
    return await untilOff();
  } finally {
    clearInterval(timer);
  }
}
