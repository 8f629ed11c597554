/** A VM's recovery points: their timeline, and those up to a chosen time. */
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import type { PointTimeline } from '../../../contracts/api/points.ts';
import { endedMs } from '../../api.ts';
import { countText, sizeText, timeText } from '../../format.ts';
import { useMay, useRead } from '../../operations.ts';
import { Card, Loaded, Table } from '../../parts/layout.tsx';
import { Project } from '../../parts/operation-form.tsx';
import { filesLink } from './files.tsx';
import { idOf, RestoreDialog, type Point } from './restore-dialog.tsx';

const spanHours = { Hour: 1, Day: 24, Week: 7 * 24, Month: 31 * 24, All: undefined };
const pageSize = 8;

interface Until {
  /** Undefined for the present. */
  readonly untilMs: number | undefined;
  readonly setUntilMs: (ms: number | undefined) => void;
}

function Bars({ of, untilMs = Infinity, setUntilMs }: Until & { of: PointTimeline }) {
  const { counts, fromMs, stepMs, pointCount } = of;
  const [dragged, setDragged] = useState<number>();
  const chosen = dragged ?? Math.min(counts.length, Math.ceil((untilMs - fromMs) / stepMs));
  // A day with one point must still show beside an hour with 1,800.
  const heightOf = (count: number): number =>
    count && 20 + 80 * Math.log1p(count) / Math.log1p(Math.max(...counts));
  const chosenText = timeText(fromMs + chosen * stepMs);
  return (
    <figure class="point-bars">
      <div>
        {counts.map((count, step) => <i style={{ height: `${heightOf(count)}%` }}
          class={count === 0 ? 'none' : step < chosen ? '' : 'later'} />)}
        <input type="range" min={1} max={counts.length} value={chosen} aria-label="Timeline"
          aria-valuetext={`${chosenText}, ${countText(counts[chosen - 1] ?? 0, 'point')}`}
          onInput={({ currentTarget }) => setDragged(currentTarget.valueAsNumber)}
          onChange={({ currentTarget: { valueAsNumber: step } }) => {
            setDragged(undefined);
            setUntilMs(step === counts.length ? undefined : fromMs + step * stepMs);
          }} />
      </div>
      <figcaption>
        <small>{timeText(fromMs)}</small>
        <small>{dragged ? chosenText : `${countText(pointCount, 'point')} in all`}</small>
        <small>Now</small>
      </figcaption>
    </figure>
  );
}

const localTime = (ms: number): string =>
  new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);

function TimeField({ untilMs, setUntilMs }: Until) {
  const input = useRef<HTMLInputElement>(null);
  // A bound value would erase a half-typed time at each refresh.
  useEffect(() => {
    if (input.current === null || input.current.matches(':focus')) return;
    input.current.value = untilMs === undefined ? '' : localTime(untilMs);
  }, [untilMs]);
  return (
    <input ref={input} type="datetime-local" step={1} max="9999-12-31T00:00"
      onChange={({ currentTarget: { value } }) => setUntilMs(Date.parse(value) + 999 || undefined)}
    />
  );
}

const TimeBar = ({ untilMs, setUntilMs, older }: Until & { older: Point | undefined }) => (
  <div class="bar">
    <label>Up to<TimeField {...{ untilMs, setUntilMs }} /></label>
    <div class="actions">
      <button disabled={untilMs === undefined} onClick={() => setUntilMs(undefined)}>Newest</button>
      <button disabled={!older} onClick={() => setUntilMs(older?.capturedAtMs)}>Older</button>
    </div>
  </div>
);

const consistencies =
  { crash: 'Crash-consistent', application: 'Application-consistent', stopped: 'VM stopped' };

const kindOf = ({ consistency, isRequested, salvage, earlierVm, excludedDisks }: Point): string => [
  consistencies[consistency], isRequested && 'backup', salvage && 'salvaged from a lost host',
  earlierVm && 'of an earlier VM of this name', excludedDisks && `without ${excludedDisks.join()}`,
].filter(Boolean).join(', ');

export function Points({ vm, canReplace }: { vm: string; canReplace: boolean }) {
  const [may, project] = [useMay(), useContext(Project)];
  const [hours, setHours] = useState<number>();
  const [untilMs, setUntilMs] = useState<number>();
  // Not in its row, which holds another point after each refresh.
  const [restored, setRestored] = useState<Point>();
  const until = untilMs === undefined ? undefined : new Date(Math.max(0, untilMs)).toISOString();
  const timeline = useRead('getPointTimeline', { vm, hours }, endedMs).data;
  const points = useRead('listPoints', { vm, until, limit: pageSize + 1 }, endedMs);
  const actionsOf = (point: Point) => (
    <div class="actions">
      {may('listFiles') && (
        <a class="button" href={filesLink({ vm, point: idOf(point), from: point.repository })}>
          Files
        </a>
      )}
      {may('restoreVm', canReplace ? project : undefined)
        && <button aria-haspopup="dialog" onClick={() => setRestored(point)}>Restore…</button>}
    </div>
  );
  return timeline?.pointCount === 0 ? null : (
    <Card title="Recovery points" aside={(
      <div class="actions spans" role="group" aria-label="Span of the timeline">
        {Object.entries(spanHours).map(([label, one]) =>
          <button aria-pressed={one === hours} onClick={() => setHours(one)}>{label}</button>)}
      </div>
    )}>
      {timeline && <Bars of={timeline} {...{ untilMs, setUntilMs }} />}
      <TimeBar {...{ untilMs, setUntilMs }} older={points.data?.[pageSize]} />
      <Loaded from={points}>
        {(rows) => (
          <Table rows={rows.slice(0, pageSize)} empty="No point is that old." columns={{
            'Time': ({ capturedAtMs }) => timeText(capturedAtMs), 'Kind': kindOf,
            'Changed': ({ changedBytes }) => sizeText(changedBytes), '': actionsOf,
          }} />
        )}
      </Loaded>
      {restored && <RestoreDialog vm={vm} point={restored} onClose={() => setRestored(undefined)}
        canReplace={canReplace && !restored.earlierVm} />}
    </Card>
  );
}
