/** A demo scenario: it sets up its own lab, shows one capability, and removes the lab. */
import type { DemoOptions } from '../demo/options.ts';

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
