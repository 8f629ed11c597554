/**
 * Memory verification: request modes and reports. In every mode, the digests of sent and received
 * data are compared before the target may be Ready.
 */
import { z } from 'zod';

/**
 * When the images themselves are compared with what was sent and received of them, which finds what
 * dirty tracking missed: in the blackout, beside the running target, or never.
 */
export const verificationModes = ['before-resume', 'after-resume', 'off'] as const;
export type VerificationMode = (typeof verificationModes)[number];
/** Costs no blackout, and what it finds can still be repaired. */
export const defaultVerification: VerificationMode = 'after-resume';

const comparison = z.strictObject({
  pageCount: z.number(),
  wrongPageCount: z.number(),
  wallMs: z.number(),
  /** Of all threads together. */
  cpuMs: z.number(),
});
/** One image compared with what went over of it. */
export type ImageComparison = z.infer<typeof comparison>;

const diskComparison = z.strictObject({
  /** Of 64 KiB, of all local disks. */
  blockCount: z.number(),
  wrongBlockCount: z.number(),
  /** Blocks that the guest had written before they could be compared. */
  writtenBlockCount: z.number(),
  wallMs: z.number(),
  /** Of both runners; the VMMs read the images besides. */
  cpuMs: z.number(),
});
/** The images of both sides' local disks, compared with each other. */
export type DiskComparison = z.infer<typeof diskComparison>;

/**
 * Result of the verification. `repaired`: corrupt pages that the guest had not written were
 * replaced during a short pause. `unverified`: the check could not finish; `detail` has the reason.
 * `damaged`: the guest wrote to a corrupt page; it is paused and both images are kept.
 */
export const verificationReport = z.strictObject({
  kind: z.enum(['exact', 'repaired', 'unverified', 'damaged', 'off']),
  detail: z.string(),
  wrongPageCount: z.number(),
  repairedPageCount: z.number(),
  /** Wrong pages that the guest had written. */
  damagedPageCount: z.number(),
  /** Pages of the target that the guest had written before they could be compared. */
  writtenPageCount: z.number(),
  /** Null where it did not end. */
  source: comparison.nullable(),
  target: comparison.nullable(),
  /** Absent without local disks, where they were not compared, and from older runners. */
  disks: diskComparison.optional(),
});
export type VerificationReport = z.infer<typeof verificationReport>;

/** Progress of the comparison on the target, sent as heartbeat detail. */
export interface CheckProgress {
  readonly version: 1;
  readonly pagesDone: number;
  readonly pagesTotal: number;
  /**
   * Until all are compared; null before there is a rate, and while only the source still compares
   * its own image.
   */
  readonly etaMs: number | null;
}

/** A report without page counts. */
export const plainReport = (
  kind: 'unverified' | 'off' | 'exact', detail: string,
): VerificationReport => ({
  kind, detail, wrongPageCount: 0, repairedPageCount: 0, damagedPageCount: 0, writtenPageCount: 0,
  source: null, target: null,
});

/** The operator's choice for a damaged VM: resume it as it is, or cold-boot it. */
export type DamageChoice = 'accept' | 'cold';
