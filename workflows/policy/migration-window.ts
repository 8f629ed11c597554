/** The daily window in which migrations may start. Pure. */
import type { MigrationWindow } from '../../contracts/evacuation.ts';

const minuteMs = 60_000;
const dayMs = 24 * 60 * minuteMs;

/** When it opens next, ms since the epoch; null: it is open. A window of no length is a day. */
export function nextOpeningMs(window: MigrationWindow | null, nowMs: number): number | null {
  if (window === null || window.fromMinute === window.untilMinute) return null;
  const { fromMinute, untilMinute } = window;
  const passedMs = nowMs % dayMs;
  const [fromMs, untilMs] = [fromMinute * minuteMs, untilMinute * minuteMs];
  const isOpen = fromMs < untilMs
    ? passedMs >= fromMs && passedMs < untilMs
    : passedMs >= fromMs || passedMs < untilMs;
  if (isOpen) return null;
  const dayBeganMs = nowMs - passedMs;
  return passedMs < fromMs ? dayBeganMs + fromMs : dayBeganMs + dayMs + fromMs;
}

/** The open window's remaining and whole time, and its next opening; null if it never closes. */
export function windowTimes(
  window: MigrationWindow | null, nowMs: number,
): { readonly leftMs: number; readonly lengthMs: number; readonly nextAtMs: number } | null {
  if (window === null || window.fromMinute === window.untilMinute) return null;
  const [fromMs, untilMs] = [window.fromMinute * minuteMs, window.untilMinute * minuteMs];
  const between = (startMs: number, endMs: number): number =>
    (endMs - startMs % dayMs + dayMs) % dayMs || dayMs;
  return {
    leftMs: between(nowMs, untilMs), lengthMs: between(fromMs, untilMs),
    nextAtMs: nowMs + between(nowMs, fromMs),
  };
}
