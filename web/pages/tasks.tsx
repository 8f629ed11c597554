/** What runs now, and the log of finished changes. */
import { useState } from 'preact/hooks';
import type { AuditRecord } from '../../contracts/api/audit.ts';
import { endedMs, slowMs, url } from '../api.ts';
import { labelText, matcher, timeText } from '../format.ts';
import { useRead } from '../operations.ts';
import { Badge, Card, Filter, Heading, Loaded, Table, VmLink } from '../parts/layout.tsx';
import { OperationAction, Progress, Project } from '../parts/operation-form.tsx';

/** Each costs a request every few seconds. */
const followedCountMax = 5;

const taskText = (kind: string): string => labelText(kind).replace(/\bvm(?=s?\b)/i, 'VM');

function TaskName({ kind, workflowId = '' }: { kind: string; workflowId?: string | undefined }) {
  const name = workflowId.replace(/^.*\//, '');
  const link = {
    migrateVm: url`#/migrations/${workflowId}`, runDrill: url`#/drills/${workflowId}`,
    rollOut: url`#/rollouts/${name}`, evacuateHost: url`#/hosts/${name}`,
  }[kind];
  return link && name ? <a href={link}>{taskText(kind)}</a> : <>{taskText(kind)}</>;
}

function Followed({ operation }: { operation: string }) {
  const { data } = useRead('getOperation', { operation });
  return data?.state === 'running' && <Progress operation={data} />;
}

const Running = () => (
  <Card title="Running">
    <Loaded from={useRead('listOperations', {})}>
      {({ running, isComplete }) => <>
        {!isComplete && <p class="problem warn">Older tasks may be running too.</p>}
        <Table rows={running} empty={isComplete && 'Nothing is running.'} columns={{
          Task: (one) => <TaskName {...one} />,
          Of: ({ vm }) => vm && <VmLink vm={vm} />,
          Progress: (one) =>
            running.indexOf(one) < followedCountMax && <Followed operation={one.id} />,
          Started: ({ startedAtMs }) => timeText(startedAtMs),
          By: ({ actor }) => actor,
          '': ({ id, kind, project }) => kind === 'createVm' && (
            <Project.Provider key={id} value={project}>
              <OperationAction id="cancelCreation" label="Cancel" given={{ operation: id }} />
            </Project.Provider>
          ),
        }} />
      </>}
    </Loaded>
  </Card>
);

const wordsOf = ({ action, outcome, actor, input = {} }: AuditRecord): string =>
  [taskText(action), outcome, actor, ...Object.values(input)].join(' ');

const Result = ({ outcome, detail }: AuditRecord) =>
  <><Badge state={outcome} />{detail && <small class="detail">{detail}</small>}</>;

function Finished() {
  const [[filter, setFilter], [cursors, setCursors]] = [useState(''), useState<string[]>([])];
  const cursor = cursors.at(-1);
  return (
    <Card title="Finished" aside={<Filter hint="Task, VM, user or result" onChange={setFilter} />}>
      <Loaded from={useRead('listEvents', { limit: 500, cursor }, cursor ? endedMs : slowMs)}>
        {({ items, nextCursor }) => (
          <>
            <Table rows={items.filter(matcher(filter, wordsOf))} columns={{
              Task: ({ action, workflowId }) => <TaskName kind={action} workflowId={workflowId} />,
              Of: ({ input: { vm, host, project } = {} }) =>
                (vm ? <VmLink vm={String(vm)} /> : host ?? project),
              Result: (record) => <Result {...record} />,
              Ended: ({ atMs, occurredAtMs = atMs }) => timeText(occurredAtMs),
              By: ({ actor }) => <span class="detail">{actor}</span>,
            }} empty={nextCursor ? 'No such task here. Try the older ones.' : 'No such task.'} />
            <div class="actions">
              {cursor && <button onClick={() => setCursors(cursors.slice(0, -1))}>Newer</button>}
              {nextCursor
                && <button onClick={() => setCursors([...cursors, nextCursor])}>Older</button>}
            </div>
          </>
        )}
      </Loaded>
    </Card>
  );
}

export const TasksPage = () => <><Heading title="Tasks" /><Running /><Finished /></>;
