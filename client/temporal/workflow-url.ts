/** Links to pages of Temporal's UI. */

/**
 * `<ui>/namespaces/<ns>/workflows/<id>[/<run>/history]`; ids contain slashes, hence the encoding.
 */
export function workflowUrl({ uiUrl, namespace, workflowId, runId }: {
  readonly uiUrl: string; readonly namespace: string; readonly workflowId: string;
  readonly runId: string | null;
}): string {
  const base = uiUrl.replace(/\/+$/, '');
  const page = `${base}/namespaces/${encodeURIComponent(namespace)}`
    + `/workflows/${encodeURIComponent(workflowId)}`;
  return runId === null ? page : `${page}/${encodeURIComponent(runId)}/history`;
}

/** `<ui>/namespaces/<ns>/schedules/<name>`. */
export const scheduleUrl = ({ uiUrl, namespace, name }: {
  readonly uiUrl: string; readonly namespace: string; readonly name: string;
}): string => `${uiUrl.replace(/\/+$/, '')}/namespaces/${encodeURIComponent(namespace)}`
  + `/schedules/${encodeURIComponent(name)}`;
