/** Lists of VMs, with a filter and a selection for bulk actions. */
import type { ComponentChildren } from 'preact';
import { useContext, useMemo, useState } from 'preact/hooks';
import { Session } from '../../api.ts';
import { compareNames, countText, matcher, sizeText } from '../../format.ts';
import { useMay, useRead } from '../../operations.ts';
import { labelsText } from '../../parts/labels.tsx';
import { Badge, Card, Empty, Filter, Heading, Loaded, Table, VmLink } from '../../parts/layout.tsx';
import { HostLink } from '../../parts/links.tsx';
import type { Vm } from '../../resources.ts';
import { BulkActions } from './bulk.tsx';

/** A long list is read less often: 5,000 VMs every 30 s. */
export const useVms = (input: { host?: string } = {}) =>
  useRead('listVms', input, (vms = []) => Math.max(3_000, 6 * vms.length));

/** The addresses that guests report replace the static ones. A list does not wait for them. */
export function useReportedAddresses(listed: readonly Vm[] | undefined) {
  const { data, failure } = useRead('listAddresses', {}, 30_000);
  const vms = useMemo(() => {
    const byVm = new Map(data?.map(({ vm, addresses }) => [vm, addresses]));
    return listed?.map((one) => ({ ...one, addresses: byVm.get(one.vm) ?? one.addresses })) ?? [];
  }, [listed, data]);
  return { vms, failure, isLoading: (data ?? failure) === undefined };
}

export const wordsOfVm = ({ vm, state, host, project, addresses, labels }: Vm): string =>
  `${vm} state=${state} host=${host ?? ''} project=${project ?? ''} ${addresses.join(' ')} ${
    labelsText(labels)}`;

const orders: Readonly<Record<string, (a: Vm, b: Vm) => number>> = {
  name: () => 0,
  state: (a, b) => compareNames(a.state, b.state),
  host: (a, b) => compareNames(a.host ?? '', b.host ?? ''),
  memory: (a, b) => b.memoryBytes - a.memoryBytes,
};

export const vmColumns: Record<string, (vm: Vm) => ComponentChildren> = {
  VM: ({ vm }) => <VmLink vm={vm} />,
  State: ({ state }) => <Badge state={state} />,
  Host: ({ host, cloud }) => cloud ?? <HostLink host={host} />,
  Size: ({ vcpuCount, memoryBytes }) => `${vcpuCount} vCPU, ${sizeText(memoryBytes)}`,
  Address: ({ addresses }) => addresses.join(', '),
  Project: ({ project }) => project,
  Repository: ({ repository }) => repository,
};

/** A tick does not pass to a later VM of the same name. */
const idOf = ({ vm, createdAtMs }: Vm): string => `${vm} ${createdAtMs}`;

export function VmList({ vms: listed, empty }: { vms: readonly Vm[]; empty: string }) {
  const { vms } = useReportedAddresses(listed);
  const [[filter, setFilter], [order, setOrder]] = [useState(''), useState('name')];
  const [ticked, setTicked] = useState<ReadonlySet<string>>(new Set());
  const may = useMay();
  const sorted = useMemo(
    () => vms.toSorted((a, b) => orders[order]!(a, b) || compareNames(a.vm, b.vm)), [vms, order]);
  const rows = useMemo(() => sorted.filter(matcher(filter, wordsOfVm)), [sorted, filter]);
  const own = rows.filter(({ project }) => may('startVm', project));
  // What the filter hides is never acted on.
  const selected = own.filter((one) => ticked.has(idOf(one)));
  const hasAll = selected.length === own.length;
  const toggle = (id: string): void => setTicked(
    new Set(ticked.has(id) ? [...ticked].filter((one) => one !== id) : [...ticked, id]));
  const VM = (one: Vm) => (
    <span class="check">
      {may('startVm', one.project) && <input type="checkbox" aria-label={`Select ${one.vm}`}
        checked={ticked.has(idOf(one))} onChange={() => toggle(idOf(one))} />}
      <VmLink vm={one.vm} />
    </span>
  );
  return (
    <Card>
      <div class="toolbar" hidden={vms.length === 0}>
        <Filter hint="Name, address, host=h1 or tier=db" onChange={setFilter} />
        <select aria-label="Order" onChange={({ currentTarget }) => setOrder(currentTarget.value)}>
          {Object.keys(orders).map((name) => <option value={name}>By {name}</option>)}
        </select>
        <small role="status">
          {countText(rows.length, 'VM')}
          {selected.length > 0 && `, ${selected.length.toLocaleString()} selected`}
        </small>
      </div>
      <div class="toolbar bulk">
        {own.length > 0 && (
          <label class="check">
            <input type="checkbox" checked={hasAll}
              onChange={() => setTicked(new Set(hasAll ? [] : own.map(idOf)))} />
            Select all
          </label>
        )}
        <BulkActions vms={selected} />
      </div>
      {vms.length === 0 ? <Empty>{empty}</Empty>
        : <Table rows={rows} columns={{ ...vmColumns, VM }} empty="No VM matches the filter." />}
    </Card>
  );
}

export function CreateLink() {
  const may = useMay();
  return useContext(Session).grants.some(({ project }) => may('createProjectVm', project))
    && <a class="button primary" href="#/new/vm">Create VM</a>;
}

export const VmsPage = () => (
  <>
    <Heading title="VMs"><CreateLink /></Heading>
    <Loaded from={useVms()}>{(vms) => <VmList vms={vms} empty="There are no VMs yet." />}</Loaded>
  </>
);
