/** `hosts`, `edge`, `functions` and `reports`. */
import type { InvocationOutcome } from '../../contracts/functions/function.ts';
import type { EdgeHost, EdgeHostReport } from '../edge/edge-hosts.ts';
import type { ReportName } from '../forecast/reports.ts';
import type { FunctionChange, HostFunctions } from '../functions/functions.ts';
import type { Host } from '../hosts.ts';
import type { Operations, OptionsOf } from './bound.ts';

export type Hosts = ReturnType<typeof hostsOf>;
export const hostsOf = (run: Operations) => ({
  /** Sorted by name. */
  list: (): Promise<readonly Host[]> => run.listHosts(),
  get: (host: string): Promise<Host> => run.getHost({ host }),
  /** Places no new VMs on a host. Returns false if it was cordoned already. */
  cordon: async (host: string): Promise<boolean> => (await run.cordonHost({ host })).changed,
  /** Lets a host accept VMs again. Returns false if it was not cordoned. */
  uncordon: async (host: string): Promise<boolean> => (await run.uncordonHost({ host })).changed,
  /**
   * Removes a host from the cluster; its runner cannot join again. Returns false if it was removed
   * already. Throws `host/in-use` while a VM depends on it. Its certificate stays valid.
   */
  remove: async (host: string): Promise<boolean> => (await run.removeHost({ host })).changed,
  /** Lets a removed host join again, cordoned. Returns false if it is not removed. */
  readmit: async (host: string): Promise<boolean> => (await run.readmitHost({ host })).changed,
});

export type EdgeHosts = ReturnType<typeof edgeHostsOf>;
export const edgeHostsOf = (run: Operations) => ({
  /** Sorted by name. */
  list: (): Promise<readonly EdgeHost[]> => run.listEdgeHosts(),
  get: (host: string): Promise<EdgeHostReport> => run.getEdgeHost({ host }),
});

export type Functions = ReturnType<typeof functionsOf>;
export const functionsOf = (run: Operations) => ({
  deploy: async (
    name: string, module: Uint8Array, options: OptionsOf<'deployFunction', 'name' | 'module'>,
  ): Promise<FunctionChange[]> => (await run.deployFunction({ ...options, name, module })).hosts,
  /** Default: all hosts. */
  list: (hosts?: readonly string[]): Promise<HostFunctions[]> => run.listFunctions({ host: hosts }),
  /** Runs a function once, and returns its result, also if it failed. */
  invoke: (
    name: string, { host, input }: OptionsOf<'invokeFunction', 'name'>,
  ): Promise<InvocationOutcome> => run.invokeFunction({ name, host, input }),
  delete: async (name: string, hosts?: readonly string[]): Promise<FunctionChange[]> =>
    (await run.deleteFunction({ name, host: hosts })).hosts,
});

type ReadReport = Operations['reportUsage'];
export type Reports = Readonly<Record<ReportName, ReadReport>>;

export function reportsOf(run: Operations): Reports {
  const over = (report: ReadReport): ReadReport => ({ days } = {}) => report({ days });
  return {
    capacity: over(run.reportCapacity), usage: over(run.reportUsage), cost: over(run.reportCost),
    paths: over(run.reportPaths), anomalies: over(run.reportAnomalies),
    forecasts: over(run.reportForecasts),
  };
}
