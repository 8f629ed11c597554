/** The list of VMs, and one VM with its actions. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import type { Explanation } from '../../client/diagnosis/explain.ts';
import { complete, post, slowMs, url, useResource, useRights } from '../api.ts';
import { countText, sizeText } from '../format.ts';
import {
  AcceptLoss, Action, Field, FormAction, goTo, GraceField, withAcceptLoss,
} from '../parts/actions.tsx';
import { HostProblems } from '../parts/host-problems.tsx';
import {
  Badge, Card, Facts, Heading, Loaded, Problem, Table, Tabs, VmLink,
} from '../parts/layout.tsx';
import { UsageGraphs } from '../parts/usage-graphs.tsx';
import { Project } from '../parts/operation-form.tsx';
import type { Host, Vm } from '../resources.ts';
import { MigrationProgress, MigrationTable } from './migrations.tsx';
import { Hardware } from './vm-hardware.tsx';
import { ProtectionProblem, ProtectionState, useProtection } from './vm-protection.tsx';
import { Snapshots } from './vm-snapshots.tsx';

function HostLink({ host }: { host: string | null }) {
  const { seesCluster } = useRights();
  return host && seesCluster ? <a href={url`#/hosts/${host}`}>{host}</a> : <>{host ?? '–'}</>;
}

export const VmTable = ({ vms, empty }: { vms: readonly Vm[]; empty: ComponentChildren }) => (
  <Table rows={vms} empty={empty} columns={{
    VM: ({ vm }) => <VmLink vm={vm} />,
    State: ({ state }) => <Badge state={state} />,
    Host: ({ host }) => <HostLink host={host} />,
    Size: ({ vcpuCount, memoryBytes }) => `${vcpuCount} vCPU, ${sizeText(memoryBytes)}`,
    Addresses: ({ addresses }) => addresses.join(', '),
    Repository: ({ repository }) => repository,
  }} />
);

export function VmsPage() {
  const [filter, setFilter] = useState('');
  const words = filter.toLowerCase().split(/\s+/);
  const matches = ({ vm, state, host, project, addresses }: Vm): boolean =>
    words.every((word) => [vm, state, host, project, ...addresses].join(' ').includes(word));
  return (
    <>
      <Heading title="VMs">
        <input type="search" aria-label="Filter" placeholder="Name, host, state or address"
          onInput={({ currentTarget }) => setFilter(currentTarget.value)} />
      </Heading>
      <Card>
        <Loaded from={useResource<Vm[]>('vms')}>
          {(vms) => (
            <VmTable vms={vms.filter(matches)} empty={vms.length > 0 ? 'No VM matches the filter.'
              : <>There are no VMs. Create one with <code>novacron vm create</code>.</>} />
          )}
        </Loaded>
      </Card>
    </>
  );
}

function TargetField({ source }: { source: string | null }) {
  const { seesCluster } = useRights();
  const { data, failure } = useResource<Host[]>(seesCluster ? 'hosts' : null, slowMs);
  const hosts = data?.filter(({ host, silent, cordoned }) =>
    host !== source && !silent && !cordoned);
  return !seesCluster ? <Field label="Target host" name="to" hint="the best" /> : (
    <label>
      Target host
      <select name="to">
        <option value="">{hosts?.length === 0 ? 'No other host accepts VMs' : 'The best'}</option>
        {hosts?.map(({ host, vms }) =>
          <option key={host} value={host}>{host} ({countText(vms.length, 'VM')})</option>)}
      </select>
      <Problem failure={failure} />
    </label>
  );
}

function VmActions({ vm: { vm, state, host, spec } }: { vm: Vm }) {
  const [path, isOn] = [url`vms/${vm}`, state !== 'stopped'];
  return (
    <>
      <Action label="Start" isOffered={!isOn} run={() => complete(`${path}/start`)} />
      {['Stop', 'Reboot'].map((label) => (
        <FormAction label={label} kind="danger" title={`${label} ${vm}`} isOffered={isOn}
          run={(fields) => complete(`${path}/${label.toLowerCase()}`, fields)}>
          <GraceField />
        </FormAction>
      ))}
      <FormAction label="Reset" kind="danger" title={`Reset ${vm}`} isOffered={isOn}
        run={() => complete(`${path}/reboot`, { grace: '0' })}>
        <p>Powers it off at once and boots it. The guest loses what it has not saved.</p>
      </FormAction>
      {isOn && <a class="button" href={url`#/console/${vm}`}>Console</a>}
      {isOn && spec?.screen && <a class="button" href={url`#/screen/${vm}`}>Screen</a>}
      {useRights().operates && <a class="button" href={url`#/logs/${vm}`}>Logs</a>}
      <FormAction label="Migrate" kind="primary" title={`Migrate ${vm}`}
        run={async (fields) => goTo(url`#/migrations/${
          (await post(`${path}/migrate`, withAcceptLoss(fields))).workflowId}`)}>
        <TargetField source={host} />
        <Field label="Downtime budget" name="downtimeBudget" hint="100ms" />
        <Field label="Bandwidth limit" name="bandwidth" hint="none, or e.g. 100MB/s" />
        <AcceptLoss />
      </FormAction>
    </>
  );
}

const Why = ({ vm }: { vm: string }) => (
  <Card title="Why it is not running">
    <Loaded from={useResource<Explanation>(url`vms/${vm}/why`, slowMs)}>
      {({ waitsFor, on, because, nextCommand }) => (
        <>
          {waitsFor && <p>It waits for {waitsFor}{on && ` from ${on}`}.</p>}
          {because.map((line) => <p>{line}</p>)}
          {nextCommand && <p>Next: <code>{nextCommand}</code></p>}
        </>
      )}
    </Loaded>
  </Card>
);

export function VmPage({ id: path }: { id: string }) {
  const [id = '', tab = ''] = path.split('/');
  const vm = useResource<Vm>(url`vms/${id}`);
  const { operates, seesCluster } = useRights(vm.data?.project);
  const hosts = useResource<Host[]>(seesCluster ? 'hosts' : null, slowMs).data ?? [];
  const protection = useProtection(vm.data);
  return (
    <Project.Provider value={vm.data?.project}>
      <Heading title={id} state={vm.data?.state}>
        {operates && vm.data && <VmActions vm={vm.data} />}
      </Heading>
      <Loaded from={vm}>
        {({ state, host, migration, addresses, project, repository, spec }) => (
          <>
            <ProtectionProblem of={protection} />
            <HostProblems hosts={hosts} first={host} />
            <Card>
              <Facts of={{
                Host: <HostLink host={host} />, Addresses: addresses.join(', ') || '–',
                Project: project,
                Protection: repository
                  ? <ProtectionState repository={repository} of={protection} /> : 'None',
              }} />
              {state === 'migrating' && migration && <MigrationProgress id={migration} />}
            </Card>
            {!/^(running|stopped|migrating|in-cloud)$/.test(state) && <Why vm={id} />}
            <Tabs base={url`#/vms/${id}`} chosen={tab} of={{
              Hardware: spec && <Hardware spec={spec} />,
              Graphs: <UsageGraphs of={{ vm: id }} />,
              Backups: vm.data && <Snapshots vm={vm.data} />,
              History: (
                <Card title="Migrations">
                  <MigrationTable path={url`migrations?vm=${id}&limit=20`} />
                </Card>
              ),
            }} />
          </>
        )}
      </Loaded>
    </Project.Provider>
  );
}
