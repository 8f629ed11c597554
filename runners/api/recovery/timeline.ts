/** A VM's points as counts over time. The answer has the same size for a year as for an hour. */
import { z } from 'zod';
import { outlinePoints } from '../../../client/recovery/points.ts';
import { pointTimeline, type PointTimeline } from '../../../contracts/api/points.ts';
import { httpOperation } from '../operation.ts';
import { usable } from '../own-points.ts';

const stepCount = 60;
const spanMsMin = stepCount * 1_000;

/** Without a span, it reaches back to the oldest point. */
function timelineOf(timesMs: readonly number[], nowMs: number, spanMs?: number): PointTimeline {
  // The store's clock may be ahead.
  const untilMs = timesMs.reduce((a, b) => Math.max(a, b), nowMs) + 1;
  const oldestAtMs = timesMs.reduce((a, b) => Math.min(a, b), untilMs);
  const stepMs = Math.ceil((spanMs ?? Math.max(spanMsMin, untilMs - oldestAtMs)) / stepCount);
  const fromMs = untilMs - stepCount * stepMs;
  const byStep = Map.groupBy(timesMs, (ms) => Math.floor((ms - fromMs) / stepMs));
  return {
    pointCount: timesMs.length, oldestAtMs: timesMs.length === 0 ? null : oldestAtMs,
    fromMs, stepMs,
    counts: Array.from({ length: stepCount }, (_, step) => byStep.get(step)?.length ?? 0),
  };
}

export const getPointTimeline = httpOperation({
  id: 'getPointTimeline', route: 'GET /v1/vms/{vm}/timeline', output: pointTimeline,
  summary: 'Count a VM\'s recovery points over time',
  access: 'read', resource: 'points', inProjects: true,
  input: { hours: z.int().min(1).max(1_000_000).optional().describe('Default: all points') },
  run: async (call, { vm, hours }) => {
    const points = await usable(call, undefined, (from) => outlinePoints(call, vm, from));
    return timelineOf(
      points.map(({ storedAtMs }) => storedAtMs), call.world.now(), hours && hours * 3_600_000);
  },
});
