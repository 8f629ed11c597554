/** A demo scenario: it sets up its own lab, shows one capability, and removes the lab. */
import type { CloudProvider } from '../../contracts/cloud/config.ts';

/** What the demo gives a scenario. */
export interface ScenarioContext {
  readonly options: DemoOptions;
  /** Prints one line of progress, with the time since the start. */
  readonly tell: (text: string) => void;
}

/** The measured result, printed as a table or as the last line of JSON. */
export interface ScenarioResult {
  /** The demo exits with 1 unless this is `completed`. */
  readonly outcome: 'completed' | 'failed';
}

/** The module of a scenario. */
export interface Scenario {
  run(context: ScenarioContext): Promise<ScenarioResult>;
}

/** What the demo is asked to show. */
export interface DemoOptions {
  readonly scenario: string;
  readonly guest: 'small' | 'debian';
  readonly memory: number;
  readonly vcpus: number;
  /** Null: as fast as the guest can. */
  readonly dirtyRate: number | null;
  readonly workingSet: number;
  /** The small guest's data disk (0: data stays in memory), or space added to Debian's disk. */
  readonly disk: number;
  /** The link between the sites of a scenario, in bytes a second. Null: unlimited. */
  readonly rate: number | null;
  readonly rttMs: number;
  /** The test clouds of the cloud scenarios, in order. */
  readonly route: readonly CloudProvider[];
  readonly down: boolean;
  readonly json: boolean;
}
