/** The list of rollouts, and one rollout with its waves, gates and approvals. */
import type { RolloutCommand } from '../../contracts/rollout/rollout.ts';
import { endedMs, post, url, useResource, useRights } from '../api.ts';
import { labelText, timeText } from '../format.ts';
import { Action, FormAction } from '../parts/actions.tsx';
import {
  Badge, Card, Facts, Heading, Loaded, Problem, Table, TemporalLink, toneOf,
} from '../parts/layout.tsx';
import type { Rollout, RolloutRow } from '../resources.ts';

export const RolloutsPage = () => (
  <>
    <Heading title="Rollouts" />
    <Card>
      <Loaded from={useResource<RolloutRow[]>('rollouts?limit=100')}>
        {(rows) => (
          <Table rows={rows} columns={{
            Rollout: ({ name }) => <a href={url`#/rollouts/${name}`}>{name}</a>,
            State: ({ state }) => <Badge state={state} />,
            Change: ({ change }) => <code>{change}</code>,
            Started: ({ startedAtMs }) => timeText(startedAtMs),
          }} empty={<>No rollout yet. Start one with <code>novacron rollout start</code>.</>} />
        )}
      </Loaded>
    </Card>
  </>
);

function Commands({ rollout: { name, paused, phase, waves } }: { rollout: Rollout }) {
  const run = (command: RolloutCommand) => () => post(url`rollouts/${name}/${command}`);
  const verb = paused ? 'resume' : 'pause';
  const next = waves.findIndex(({ state }) => state !== 'passed') + 1;
  return (
    <>
      <Action label={labelText(verb)} run={run(verb)} />
      <FormAction label="Undo" kind="danger" title={`Undo ${name}`} run={run('undo')}>
        <p>Stops the rollout and restores the hosts that it has changed.</p>
      </FormAction>
      {phase === 'approval'
        && <Action label={`Approve wave ${next}`} kind="primary" run={run('approve')} />}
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
  const rollout =
    useResource<Rollout>(url`rollouts/${id}`, (one) => (one?.outcome ? endedMs : 1_000));
  const { data } = rollout;
  return (
    <>
      <Heading title={`Rollout ${id}`}
        state={data && (data.outcome ?? (data.paused ? 'paused' : data.phase))}>
        {useRights().operates && data?.outcome === null && <Commands rollout={data} />}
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
