/** For tests of cost reports on the real clock, whose month must not change under them. */
import { setTimeout as sleep } from 'node:timers/promises';
import { monthAt } from '../../contracts/chargeback/report.ts';

/** Waits for the next month if less than `minutes` of this one are left. */
export async function avoidMonthEnd(minutes: number): Promise<void> {
  const leftMs = Date.parse(monthAt(Date.now(), 1)) - Date.now();
  if (leftMs > minutes * 60_000) return;
  console.log(`waiting ${Math.ceil(leftMs / 1_000)} s for the end of the month`);
  await sleep(leftMs + 1_000);
}
