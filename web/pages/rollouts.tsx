/** The list of rollouts, and one rollout with its waves, gates and approvals. */
import { endedMs, url } from '../api.ts';
import { labelText, timeText } from '../format.ts';
import { useRead } from '../operations.ts';
import { goTo } from '../parts/actions.tsx';
import {
  Badge, Card, Facts, Heading, Loaded, Problem, Table, TemporalLink, toneOf,
} from '../parts/layout.tsx';
import { OperationAction } from '../parts/operation-form.tsx';
import type { Rollout } from '../resources.ts';

const Flags = () => (
  <small>Flags: {useRead('listFlags', {}, endedMs).data?.map(({ name }) => name).join(', ')}</small>
);

const Start = () => (
  <OperationAction id="startRollout" label="Start rollout" kind="primary" title="Start a rollout"
    onStart={({ workflowId }) => goTo(url`#/rollouts/${workflowId.replace(/^.*\//, '')}`)}
    ask={{ change: 'Change', soak: 'Soak time', approval: 'Ask for approval before later waves' }}
    more={{ hosts: 'Hosts', timeout: 'Time for each host', roundTrips: 'Test migrations' }}>
    <Flags />
  </OperationAction>
);

export const RolloutsPage = () => (
  <>
    <Heading title="Rollouts"><Start /></Heading>
    <Card>
      <Loaded from={useRead('listRollouts', { limit: 100 })}>
        {(rows) => (
          <Table rows={rows} columns={{
            Rollout: ({ name }) => <a href={url`#/rollouts/${name}`}>{name}</a>,
            State: ({ state }) => <Badge state={state} />,
            Change: ({ change }) => <code>{change}</code>,
            Started: ({ startedAtMs }) => timeText(startedAtMs),
          }} empty="No rollout yet. It changes hosts in waves, and stops if one gets worse." />
        )}
      </Loaded>
    </Card>
  </>
);

function Commands({ rollout: { name, paused, phase, waves } }: { rollout: Rollout }) {
  const verb = paused ? 'resume' : 'pause';
  const next = waves.findIndex(({ state }) => state !== 'passed') + 1;
  return (
    <>
      <OperationAction id={`${verb}Rollout`} label={labelText(verb)} given={{ name }} />
      <OperationAction id="undoRollout" label="Undo" kind="danger" title={`Undo ${name}`}
        given={{ name }}>
        <p>Stops the rollout and restores the hosts that it has changed.</p>
      </OperationAction>
      <OperationAction id="approveRollout" label={`Approve wave ${next}`} kind="primary"
        isOffered={phase === 'approval'} given={{ name }} />
    </>
  );
}

const Waves = ({ rollout: { waves, hosts } }: { rollout: Rollout }) => waves.map((wave, index) => (
  <Card title={`Wave ${index + 1}`}
    aside={<Badge state={wave.state === 'running' ? 'in-progress' : wave.state} />}>
    <div class="chips">
      {wave.percent !== undefined && `${wave.percent} % of new workflows`}
      {wave.hosts.map((host) => (
        <a class={`badge ${toneOf(hosts[host] ?? 'waiting')}`} href={url`#/hosts/${host}`}>
          {host} · {hosts[host] ?? 'waiting'}
        </a>
      ))}
    </div>
    {wave.approvedBy && <small>Approved by {wave.approvedBy}</small>}
    {wave.checks.length > 0 && (
      <Table rows={wave.checks} columns={{
        Gate: ({ figure, host }) => `${labelText(figure)}${host === null ? '' : ` on ${host}`}`,
        Verdict: ({ verdict }) => <Badge state={verdict} />,
        Detail: ({ detail }) => detail,
      }} />
    )}
  </Card>
));

export function RolloutPage({ id }: { id: string }) {
  const rollout = useRead('getRollout', { name: id }, (one) => (one?.outcome ? endedMs : 1_000));
  const { data } = rollout;
  return (
    <>
      <Heading title={`Rollout ${id}`}
        state={data && (data.outcome ?? (data.paused ? 'paused' : data.phase))}>
        {data?.outcome === null && <Commands rollout={data} />}
        <TemporalLink to={data?.workflowUrl} />
      </Heading>
      <Loaded from={rollout}>
        {(one) => (
          <>
            <Problem failure={one.failure} />
            {one.warnings.map((warning) => <p class="problem warn">{warning}</p>)}
            <Card>
              <Facts of={{
                'Change': <code>{one.summary}</code>, 'Started': timeText(one.startedAtMs),
                'Soaks until': one.soakEndsAtMs && timeText(one.soakEndsAtMs),
                'Stopped by': one.stoppedBy,
              }} />
            </Card>
            <Waves rollout={one} />
          </>
        )}
      </Loaded>
    </>
  );
}
