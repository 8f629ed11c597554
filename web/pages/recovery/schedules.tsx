/** The schedules, and the recent runs of one. */
import { slowMs, url } from '../../api.ts';
import { sentenceText, spanText, timeText } from '../../format.ts';
import { useRead, type Item } from '../../operations.ts';
import { goTo } from '../../parts/actions.tsx';
import { Badge, Card, Facts, Heading, Loaded, Table, TemporalLink } from '../../parts/layout.tsx';
import { OperationAction } from '../../parts/operation-form.tsx';
import { NewSchedule } from './new-schedule.tsx';

type Schedule = Item<'listSchedules'>;

const nextOf = ({ paused, nextAtMs: [nextMs] }: Schedule) =>
  (paused ? <Badge state="paused" /> : nextMs === undefined ? 'Never' : timeText(nextMs));

const resultOf = ({ outcome }: Schedule['firings'][number]) =>
  <Badge state={outcome === 'running' ? 'in-progress' : outcome} />;

const hasFailed = ({ firings: [last] }: Schedule): number => Number(last?.outcome === 'failed');

export const SchedulesPage = () => (
  <>
    <Heading title="Schedules"><NewSchedule /></Heading>
    <Card>
      <Loaded from={useRead('listSchedules', {}, slowMs)}>
        {(rows) => (
          <Table rows={rows.toSorted((a, b) => hasFailed(b) - hasFailed(a))} columns={{
            'Schedule': ({ name }) => <a href={url`#/schedules/${name}`}>{name}</a>,
            'Task': ({ summary }) => sentenceText(summary),
            'When': ({ when }) => sentenceText(when), 'Next run': nextOf,
            'Last run': ({ firings: [last] }) => (last ? resultOf(last) : 'None yet'),
          }} empty="No schedule yet. A schedule repeats backups, drills and other tasks." />
        )}
      </Loaded>
    </Card>
  </>
);

const Details = ({ of }: { of: Schedule }) => (
  <>
    <Card>
      <Facts of={{
        'Task': sentenceText(of.summary), 'When': sentenceText(of.when), 'Next run': nextOf(of),
        'Runs': of.firedCount, 'Skipped': of.skippedCount, 'Missed': of.missedCount,
      }} />
    </Card>
    <Card title="Recent runs">
      <Table rows={of.firings} empty="It has not run yet." columns={{
        Started: ({ startedAtMs, workflowId }) => (of.action === 'drill'
          ? <a href={url`#/drills/${workflowId}`}>{timeText(startedAtMs)}</a>
          : timeText(startedAtMs)),
        Result: resultOf,
        Took: ({ startedAtMs, endedAtMs }) => spanText(endedAtMs && endedAtMs - startedAtMs),
        Problem: ({ failure }) => (failure ? `${failure.message}: ${failure.detail}` : '–'),
      }} />
    </Card>
  </>
);

export function SchedulePage({ id: name }: { id: string }) {
  const given = { name };
  const schedule = useRead('getSchedule', given);
  const { paused, action, url: link } = schedule.data ?? {};
  return (
    <>
      <Heading title={name}>
        <OperationAction id="triggerSchedule" label="Run now" given={given} />
        {paused ? <OperationAction id="resumeSchedule" label="Resume" given={given} />
          : <OperationAction id="pauseSchedule" label="Pause" given={given} />}
        <OperationAction id="deleteSchedule" label="Delete" kind="danger" title={`Delete ${name}`}
          given={given} onDone={() => goTo('#/schedules')}>
          <p>A run that has begun continues.</p>
          {action === 'maintain' && <p>Without it, the repository grows without limit.</p>}
        </OperationAction>
        <TemporalLink to={link} />
      </Heading>
      <Loaded from={schedule}>{(one) => <Details of={one} />}</Loaded>
    </>
  );
}
