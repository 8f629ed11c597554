/**
 * Results of verifying source and target against each other (contracts/migration/verification.ts),
 * and the faults that a lab injects to prove that verification finds them.
 */
import type { ImageComparison } from '../../contracts/migration/verification.ts';
import type { Millis, Pages } from '../../contracts/units.ts';

/** Results of the memory comparisons on both sides. */
export interface CheckedMemory {
  /** The source's frozen image against what it sent. */
  readonly source: ImageComparison;
  /** The target's memory file against what it received. */
  readonly target: ImageComparison;
  /** Pages that the guest had written before they were compared. */
  readonly writtenPageCount: Pages;
  /** Corrupt pages on the target, found by either side. */
  readonly wrongPageCount: Pages;
}

/** Result of comparing all disks of both sides, in blocks of 64 KiB. */
export interface ComparedDisks {
  readonly blockCount: number;
  /** The guest may have written them. */
  readonly differingBlockCount: number;
  readonly wallMs: Millis;
  /** CPU time of both runners, without the VMMs' reads. */
  readonly cpuMs: Millis;
}

/** The correct content of a block, in its own file. */
export interface CorrectBlock {
  /** By the order of `disks`. */
  readonly disk: number;
  readonly offset: number;
  readonly path: string;
}

/** A fault that a lab injects on one side; see native/session. */
export interface InjectedFault {
  readonly fault: 'read' | 'skipped' | 'received' | 'decoded' | 'stored' | 'block';
  /** For `block`: a block of every disk. */
  readonly page: number | null;
  /** For `skipped`: 16 bytes in hex that mark every page that is skipped. */
  readonly mark: string | null;
}
