/** One host: its VMs, cordons, and its running or latest evacuation. */
import { refresh, slowMs, url } from '../api.ts';
import { labelText, sizeText, spanText, timeText } from '../format.ts';
import { useRead } from '../operations.ts';
import { Meter } from '../parts/charts.tsx';
import { HostProblems } from '../parts/host-problems.tsx';
import { LabelsAction, labelsText } from '../parts/labels.tsx';
import {
  Badge, Card, Facts, Heading, Loaded, Problem, Table, Tabs, TemporalLink, VmLink,
} from '../parts/layout.tsx';
import { OperationAction } from '../parts/operation-form.tsx';
import { UsageGraphs } from '../parts/usage-graphs.tsx';
import type { Host, Vm } from '../resources.ts';
import { HostResources } from './host-resources.tsx';
import { Stranded } from './recovery/stranded.tsx';
import { useVms, VmList } from './vm/list.tsx';
import { acceptLoss } from './vm/migrate.tsx';

export function hostState({ silent, cordoned, facts }: Host): string {
  if (silent) return facts.features.includes('edge') ? 'offline' : 'silent';
  return cordoned ? 'cordoned' : 'ready';
}

export const assignedBytes = (vms: readonly Vm[]): number => vms
  .filter(({ state }) => state !== 'stopped').reduce((sum, vm) => sum + vm.memoryBytes, 0);

function EvacuationCard({ host }: { host: string }) {
  const { data } =
    useRead('getEvacuation', { host }, (one) => (one?.closedAs === null ? 1_000 : slowMs));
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
        {closedAs === null && (
          <>
            <OperationAction id={`${verb}Evacuation`} label={labelText(verb)} given={{ host }} />
            <OperationAction id="cancelEvacuation" label="Cancel evacuation" kind="danger"
              given={{ host }} />
          </>
        )}
        <TemporalLink to={data.workflowUrl} />
      </div>
    </Card>
  );
}

function HostActions({ of: { host, cordoned, silent, labels } }: { of: Host }) {
  const verb = cordoned ? 'uncordon' : 'cordon';
  return (
    <>
      <LabelsAction of={{ host }} labels={labels} />
      <OperationAction id={`${verb}Host`} label={labelText(verb)} given={{ host }} />
      <OperationAction id="drainHost" label="Drain" kind="primary" title={`Drain ${host}`}
        isOffered={!silent} given={{ host }} onStart={refresh}
        ask={{ bandwidth: 'Bandwidth limit', concurrency: 'Migrations at once', acceptLoss }}>
        <p>Live-migrates every VM to other hosts. {host} stays cordoned afterwards.</p>
      </OperationAction>
    </>
  );
}

export function HostPage({ id: place }: { id: string }) {
  const [id = '', tab = ''] = place.split('/');
  const [host, vms] = [useRead('getHost', { host: id }, slowMs), useVms({ host: id })];
  return (
    <>
      <Heading title={`Host ${id}`} state={host.data && hostState(host.data)}>
        {host.data && <HostActions of={host.data} />}
      </Heading>
      <Stranded host={id} />
      <Loaded from={host}>
        {({ facts, silentForMs, labels }) => (
          <>
            <HostProblems hosts={host.data ? [host.data] : []} />
            <Card>
              <Facts of={{
                'Memory assigned':
                  `${sizeText(assignedBytes(vms.data ?? []))} of ${sizeText(facts.memoryBytes)}`,
                'Last heartbeat': `${spanText(silentForMs)} ago`,
                'Migration address': facts.migrationAddress, 'Segments': facts.segments.join(', '),
                'QEMU': `${facts.qemuVersion}, ${facts.accelerator.toUpperCase()}`,
                'Kernel': facts.kernelRelease, 'Labels': labelsText(labels) || null,
              }} />
            </Card>
            <EvacuationCard host={id} />
            <Tabs base={url`#/hosts/${id}`} chosen={tab} of={{
              VMs:
                <Loaded from={vms}>{(all) => <VmList vms={all} empty="No VM is here." />}</Loaded>,
              Resources: <HostResources host={id} />,
              Graphs: <UsageGraphs of={{ host: id }} />,
            }} />
          </>
        )}
      </Loaded>
    </>
  );
}
