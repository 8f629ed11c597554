/** The dependencies of the client's operations. The CLI and tests supply their own. */
import type { Backend } from './backend.ts';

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
}

/** The name recorded with a cancellation. */
export const operatorName = ({ environment }: ClientWorld): string =>
  environment['SUDO_USER'] ?? environment['USER'] ?? 'operator';
