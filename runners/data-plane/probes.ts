/**
 * What the data plane measures and foresees of a move that has not begun. What each measurement
 * costs and how it is bounded is in native/session (guest_probe.rs, link/probe.rs).
 */
import type { MigrationForecast } from '../../contracts/migration/prediction.ts';
import type { LaneRoute } from './routes.ts';

/** A guest as it was watched. */
export interface GuestReading {
  /** Of pages with data, as a sample of them says. */
  readonly dataBytes: number;
  /** Distinct bytes that were written so long after there were none; time grows. */
  readonly written: readonly { readonly afterMs: number; readonly bytes: number }[];
  /** What each codec does to some of its pages: nanoseconds of a core for a byte, and its rest. */
  readonly trials: readonly {
    readonly codec: string; readonly nanos: number; readonly part: number;
  }[];
}

/** A measurement under way. */
export interface GuestGauge {
  /**
   * Settles when tracking is off again, whatever happened. Failures: migration/cancelled when it
   * was ended, engine/*.
   */
  readonly reading: Promise<GuestReading>;
  /** Ends it early. */
  end(): void;
}

/** A link as it was filled for a moment. */
export interface LinkReading {
  readonly bytesPerSecond: number;
  /** The link held the lanes up, not the hosts: pages would be encoded. */
  readonly holdsUp: boolean;
  /** Until all lanes were open. */
  readonly openMs: number;
  readonly roundTripMs: number;
}

/** What is foreseen of memory. */
export interface Foresight {
  readonly outlook: MigrationForecast;
  /** Until memory is over; null where it will not be. */
  readonly etaMs: number | null;
  readonly estimatedDowntimeMs: number | null;
  /** Memory as the guest has it. */
  readonly sendBytesPerSecond: number;
}

export interface Probes {
  /** No session may have the VM, and none may begin before the reading has settled. */
  gaugeGuest(options: {
    readonly vmmPid: number; readonly memoryPath: string; readonly memoryBytes: number;
    readonly durationMs: number;
  }): GuestGauge;
  /** Failures: link/lost; link/refused by a target where a move arrives, or that knows no gauge. */
  gaugeLink(options: LaneRoute & {
    readonly laneCount: number;
    /** A move of ours to that target, which then takes the gauge nevertheless; it lasts 4 s. */
    readonly beside?: { readonly migration: string; readonly epoch: number };
  }): Promise<LinkReading>;
  /** Plays the whole move with what was measured. Pure. */
  foresee(reading: GuestReading, policy: {
    readonly linkBytesPerSecond: number; readonly linkHoldsUp: boolean; readonly laneCount: number;
    readonly downtimeBudgetMs: number; readonly postCopy: boolean; readonly deadlineMs: number;
  }): Foresight;
}
