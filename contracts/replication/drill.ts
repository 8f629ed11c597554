/** Contract of the workflow `runDrill`, and its report. Times named `…AtMs` are Unix times. */
import { z } from 'zod';
import type { FailureReport } from '../failures.ts';
import type { RequestId, VmName } from '../identity.ts';
import type { RunOptions } from '../run-end.ts';
import type { RecoveryPlan } from './plan.ts';
import type { CheckResult } from './restore.ts';

export const runDrillType = 'runDrill';
export const drillWorkflowId = (plan: string, request: RequestId): string =>
  `drill/${plan}/${request}`;

export interface RunDrillInput extends RunOptions {
  readonly version: 1;
  readonly plan: RecoveryPlan;
  readonly request: RequestId;
}

/** Input of the child workflow that drills one site and returns its `SiteDrill`. */
export interface SiteDrillInput {
  readonly plan: RecoveryPlan;
  /** Eight hex digits, unique to this run, for the names of what the drill creates. */
  readonly tag: string;
}

/** One bar of the timeline. */
export interface DrillStep {
  /** Null for a step of the whole site. */
  readonly vm: VmName | null;
  readonly name: string;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  readonly passed: boolean;
}

export interface VmDrill {
  readonly vm: VmName;
  readonly passed: boolean;
  /** Null if no point was found. */
  readonly point: { readonly id: string; readonly takenAtMs: number } | null;
  /** Age of the newest point when the drill looked for it. */
  readonly achievedRpoMs: number | null;
  /** From the start of the site's drill until the VM's last check passed; null if one did not. */
  readonly achievedRtoMs: number | null;
  readonly checks: readonly CheckResult[];
  /** Whether every block of the point was read and authenticated. */
  readonly verified: boolean;
  readonly failure: FailureReport | null;
}

export interface SiteDrill {
  /** Where the copies ran: a host's name, or a cloud. */
  readonly site: string;
  /** Every VM passed, the objectives were met, and nothing is left. */
  readonly passed: boolean;
  /** The worst of the VMs; null unless every VM has one. */
  readonly achievedRpoMs: number | null;
  readonly achievedRtoMs: number | null;
  readonly vms: readonly VmDrill[];
  readonly timeline: readonly DrillStep[];
  /** Further facts to show, by label, such as an estimated cost. */
  readonly notes: Readonly<Record<string, string>>;
  /** What the clean-up could not remove, and why. */
  readonly leftovers: readonly string[];
  readonly failure: FailureReport | null;
}

export interface DrillReport {
  readonly version: 1;
  /** The workflow id. */
  readonly id: string;
  readonly plan: RecoveryPlan;
  readonly outcome: 'passed' | 'failed' | 'cancelled';
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  readonly sites: readonly SiteDrill[];
}

export const reportSignature = z.strictObject({
  /** The control worker's certificate. */
  certificatePem: z.string(),
  /** Base64, over the report as canonical JSON (RFC 8785). */
  value: z.string(),
});

/** The outcome of `runDrill`. */
export interface SignedDrillReport {
  readonly report: DrillReport;
  readonly signature: z.infer<typeof reportSignature>;
}

/** Steps on the control worker's queue. */
export interface DrillControlActivities {
  /** Also writes the report to the worker's `drillReportDir`, if it has one. Idempotent. */
  signDrillReport(report: DrillReport): Promise<SignedDrillReport['signature']>;
}
