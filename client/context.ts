/** The dependencies of the client's operations. The CLI and tests supply their own. */
import type { Backend } from './backend.ts';
import type { Origin } from './temporal/runs.ts';
import { workflowUrl } from './temporal/workflow-url.ts';

/** Clock, randomness and environment. */
export interface ClientWorld {
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly now: () => number;
  readonly sleep: (ms: number) => Promise<void>;
  /** About six hex digits that make generated request ids unique. */
  readonly randomText: () => string;
}

/** Spells an option in error messages: `downtimeBudget` here, `--downtime-budget` in the CLI. */
export type OptionName = (key: string) => string;

export interface ClientContext {
  readonly world: ClientWorld;
  readonly backend: Backend;
  readonly optionName: OptionName;
  /** Aborted when the client is closed. */
  readonly closed: AbortSignal;
  /** Takes warnings about the input. Set by the CLI, and by the API for a long operation. */
  readonly warn?: (warnings: readonly string[]) => void;
  /** Set by the API server, which starts long operations for its callers. */
  readonly origin?: Origin | undefined;
}

/** The name recorded with a cancellation. */
export const operatorName = ({ environment }: ClientWorld): string =>
  environment['SUDO_USER'] ?? environment['USER'] ?? 'operator';

/** A workflow's page in Temporal's UI; null where the configuration names none. */
export async function workflowUrlOf(
  { backend }: Pick<ClientContext, 'backend'>, workflowId: string, runId: string | null = null,
): Promise<string | null> {
  const { uiUrl, namespace } = (await backend.config()).temporal;
  return uiUrl === null ? null : workflowUrl({ uiUrl, namespace, workflowId, runId });
}
