/** One host: its VMs, cordons, and its running or latest evacuation. */
import { post, slowMs, url, useResource, useRights } from '../api.ts';
import { sizeText, spanText, timeText } from '../format.ts';
import { AcceptLoss, Action, Field, FormAction, withAcceptLoss } from '../parts/actions.tsx';
import { Meter } from '../parts/charts.tsx';
import { HostProblems } from '../parts/host-problems.tsx';
import {
  Badge, Card, Facts, Heading, Loaded, Problem, Table, Tabs, TemporalLink, VmLink,
} from '../parts/layout.tsx';
import { UsageGraphs } from '../parts/usage-graphs.tsx';
import type { Evacuation, Host, Vm } from '../resources.ts';
import { VmTable } from './vms.tsx';

export function hostState({ silent, cordoned, facts }: Host): string {
  if (silent) return facts.features.includes('edge') ? 'offline' : 'silent';
  return cordoned ? 'cordoned' : 'ready';
}

export const assignedBytes = (vms: readonly Vm[]): number => vms
  .filter(({ state }) => state !== 'stopped').reduce((sum, vm) => sum + vm.memoryBytes, 0);

function EvacuationCard({ path }: { path: string }) {
  const { operates } = useRights();
  const { data } =
    useResource<Evacuation>(path, (one) => (one?.closedAs === null ? 1_000 : slowMs));
  if (data === undefined) return null;
  const { status: { outcome, paused, phase, rows, startedAtMs }, progress, closedAs } = data;
  const verb = paused ? 'resume' : 'pause';
  return (
    <Card title={`Evacuation of ${timeText(startedAtMs)}`}
      aside={<Badge state={outcome?.kind ?? closedAs ?? (paused ? 'paused' : phase)} />}>
      {closedAs === null && <Meter label="Evacuation" value={progress.percent} />}
      <Problem failure={outcome?.failure} />
      <Table rows={rows} empty="No VM to migrate." columns={{
        VM: ({ vm }) => <VmLink vm={vm} />,
        State: ({ state }) => <Badge state={state} />,
        Migration: ({ migration, target }) =>
          migration && <a href={url`#/migrations/${migration}`}>to {target}</a>,
        Problem: ({ failure, warnings = [] }) => (failure ? [failure] : warnings)
          .map(({ message, detail }) => <p>{message}: {detail}</p>),
      }} />
      <div class="actions">
        {operates && closedAs === null && (
          <>
            <Action label={paused ? 'Resume' : 'Pause'} run={() => post(`${path}/${verb}`)} />
            <Action label="Cancel evacuation" kind="danger" run={() => post(`${path}/cancel`)} />
          </>
        )}
        <TemporalLink to={data.workflowUrl} />
      </div>
    </Card>
  );
}

export function HostPage({ id: place }: { id: string }) {
  const [id = '', tab = ''] = place.split('/');
  const path = url`hosts/${id}`;
  const [host, vms] = [useResource<Host>(path, slowMs), useResource<Vm[]>(url`vms?host=${id}`)];
  const { operates } = useRights();
  const isCordoned = host.data?.cordoned;
  return (
    <>
      <Heading title={`Host ${id}`} state={host.data && hostState(host.data)}>
        {operates && host.data && (
          <>
            <Action label={isCordoned ? 'Uncordon' : 'Cordon'}
              run={() => post(`${path}/${isCordoned ? 'uncordon' : 'cordon'}`)} />
            <FormAction label="Drain" kind="primary" title={`Drain ${id}`}
              run={(fields) => post(`${path}/drain`, withAcceptLoss(fields))}>
              <p>Live-migrates every VM to other hosts. {id} stays cordoned afterwards.</p>
              <Field label="Bandwidth limit" name="bandwidth" hint="none, or e.g. 100MB/s" />
              <AcceptLoss />
            </FormAction>
          </>
        )}
      </Heading>
      <Loaded from={host}>
        {({ facts, silentForMs }) => (
          <>
            <HostProblems hosts={host.data ? [host.data] : []} />
            <Card>
              <Facts of={{
                'Memory assigned':
                  `${sizeText(assignedBytes(vms.data ?? []))} of ${sizeText(facts.memoryBytes)}`,
                'Last heartbeat': `${spanText(silentForMs)} ago`,
                'Migration address': facts.migrationAddress, 'Segments': facts.segments.join(', '),
                'QEMU': `${facts.qemuVersion}, ${facts.accelerator.toUpperCase()}`,
                'Kernel': facts.kernelRelease,
              }} />
            </Card>
            <EvacuationCard path={`${path}/evacuation`} />
            <Tabs base={url`#/hosts/${id}`} chosen={tab} of={{
              Guests: <Card><VmTable vms={vms.data ?? []} empty="No VM is here." /></Card>,
              Graphs: <UsageGraphs of={{ host: id }} />,
            }} />
          </>
        )}
      </Loaded>
    </>
  );
}
