/** Creates a schedule: what it does, and when. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { timeText } from '../../format.ts';
import { call, useMay, type Answer, type Id } from '../../operations.ts';
import { Choice, Field, FormAction, type Fields } from '../../parts/actions.tsx';
import { withCode } from '../../parts/layout.tsx';
import { inputOf, OperationFields, type Questions } from '../../parts/operation-form.tsx';
import { DrillFields, planOfForm } from './start-drill.tsx';

type Schedule = Answer<'scheduleBackup'>;

interface Work {
  readonly fields: ComponentChildren;
  readonly create: (form: Fields) => Promise<Schedule>;
}

const work = <One extends Id & `schedule${string}`>(id: One, ask: Questions<One>): Work => ({
  fields: <OperationFields key={id} {...{ id, ask }} />,
  create: (form) => call(id, inputOf(id, form)),
});

const works = {
  'Back up a VM': work('scheduleBackup', { vm: 'VM' }),
  'Back up all VMs with a label': work('scheduleBackups',
    { label: { label: 'Label', help: 'Such as tier=db. The VMs must be protected.' } }),
  'Run a drill': {
    fields: <DrillFields />,
    create: async (form) =>
      call('scheduleDrill', { ...inputOf('scheduleDrill', form), plan: await planOfForm(form) }),
  },
  'Copy a repository': work('scheduleCopy', { from: 'From repository', to: 'To repository' }),
  'Maintain a repository': work('scheduleMaintenance', { repository: 'Repository' }),
  'Migrate a VM': work('scheduleMigration', { vm: 'VM', to: 'Target' }),
  'Evacuate a host': work('scheduleEvacuation', { host: 'Host' }),
  'Rebalance the cluster': work('scheduleRebalance', {}),
} satisfies Record<string, Work>;
type Task = keyof typeof works;

/** The last three fields of the cron line. */
const days: Readonly<Record<string, string>> = {
  'Every day': '* * *', 'Monday to Friday': '* * MON-FRI', 'Every Sunday': '* * SUN',
  'The first of each month': '1 * *',
};
const [byInterval, byCron] = ['At an interval', 'By a cron line'];
/** Daylight saving skips an earlier hour once a year, and with it that night's firing. */
const usualTime = '04:00';

function ScheduleFields() {
  const [task, setTask] = useState<Task>('Back up a VM');
  const [when, setWhen] = useState('Every day');
  return (
    <>
      <Choice label="Task" name="task" of={Object.keys(works)} value={task}
        onChoose={(chosen) => setTask(chosen as Task)} />
      {works[task].fields}
      <Choice label="When" name="when" of={[...Object.keys(days), byInterval, byCron]} value={when}
        onChoose={setWhen} />
      {when in days
        && <label>Time<input type="time" name="time" defaultValue={usualTime} required /></label>}
      {when === byCron && <Field label="Cron line" name="cron" hint="0 2 * * SAT" isRequired />}
      {when === byInterval && <Field label="Interval" name="every" hint="e.g. 6h" isRequired />}
      {when !== byInterval && <Field label="Time zone" name="timeZone" isRequired
        value={new Intl.DateTimeFormat().resolvedOptions().timeZone} />}
      <Field label="Name" name="name" hint="made from the task" />
    </>
  );
}

function create({ task, when = '', time, ...form }: Fields): Promise<Schedule> {
  const cron = time && `${time.split(':').map(Number).reverse().join(' ')} ${days[when]}`;
  return works[task as Task].create({ ...form, ...cron && { cron } });
}

const created = ({ name, nextAtMs: [nextMs], warnings }: Schedule) => (
  <>
    <p>{name} was created{nextMs && `, and first runs on ${timeText(nextMs)}`}.</p>
    {warnings?.map((warning) => <p class="problem warn">{withCode(warning)}</p>)}
  </>
);

export const NewSchedule = () => useMay()('scheduleBackup') && (
  <FormAction label="Create schedule" kind="primary" title="Create a schedule" run={create}
    result={created}>
    <ScheduleFields />
  </FormAction>
);
