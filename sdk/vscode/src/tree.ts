/** The view of hosts and their VMs. */
import {
  Disposable, EventEmitter, ThemeIcon, TreeItem, TreeItemCollapsibleState, window,
} from 'vscode';
import type { Connection } from './connection.ts';
import { listHosts, listVms, type Host, type Vm } from './inventory.ts';

export interface Row extends TreeItem {
  readonly children?: Row[];
  readonly vm?: string;
}

const refreshEveryMs = 15_000;
const { Expanded, None } = TreeItemCollapsibleState;

const memoryText = (bytes: number): string =>
  (bytes % 2 ** 30 === 0 ? `${bytes / 2 ** 30} GiB` : `${Math.round(bytes / 2 ** 20)} MiB`);

const vmRow = ({ vm, state, vcpuCount, memoryBytes }: Vm, place: string): Row => ({
  id: `${place}/${vm}`, label: vm, vm, contextValue: 'vm',
  description: `${state}, ${vcpuCount} vCPU, ${memoryText(memoryBytes)}`,
  iconPath: new ThemeIcon(state.endsWith('running') ? 'vm-running' : 'vm-outline'),
});

function rowsOf(hosts: readonly Host[], vms: readonly Vm[]): Row[] {
  const byName = new Map(hosts.map((one) => [one.host, one]));
  const byPlace = Map.groupBy(vms, ({ cloud, host }) => cloud ?? host ?? 'other sites');
  return [...new Set([...byName.keys(), ...byPlace.keys()])].map((place) => {
    const children = byPlace.get(place)?.map((vm) => vmRow(vm, place)) ?? [];
    const { silent, cordoned } = byName.get(place) ?? {};
    const count = `${children.length} VM${children.length === 1 ? '' : 's'}`;
    return {
      // The editor remembers an empty row as collapsed, and would hide its first VM.
      id: `${place} ${children.length > 0}`, label: place, children,
      description: [count, silent && 'silent', cordoned && 'cordoned'].filter(Boolean).join(', '),
      iconPath: new ThemeIcon(silent ? 'warning' : 'server'),
      collapsibleState: children.length > 0 ? Expanded : None,
    };
  });
}

export function showTree(
  connection: () => Promise<Connection | undefined>,
): Disposable & { refresh(): void } {
  const changed = new EventEmitter<void>();
  async function roots(): Promise<Row[]> {
    try {
      const { api, url = '' } = await connection() ?? {};
      const rows = api ? rowsOf(...await Promise.all([listHosts(api), listVms(api)])) : [];
      view.message = url;
      return rows;
    } catch (error) {
      view.message = (error as Error).message;
      return [];
    }
  }
  const view = window.createTreeView<Row>('novacron.cluster', {
    showCollapseAll: true,
    treeDataProvider: {
      onDidChangeTreeData: changed.event, getTreeItem: (row) => row,
      getChildren: (row) => (row === undefined ? roots() : row.children),
    },
  });
  const refresh = (): void => changed.fire();
  // The editor puts off the refresh of a hidden view until it is shown.
  const timer = setInterval(refresh, refreshEveryMs);
  const all = Disposable.from(view, changed, { dispose: () => clearInterval(timer) });
  return Object.assign(all, { refresh });
}
