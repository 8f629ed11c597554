/**
 * What comparing the images of both sides comes to (contracts/migration/verification.ts), and the
 * faults that a
 * lab plants to show that they are found.
 */
import type { ImageComparison } from '../../contracts/migration/verification.ts';
import type { Millis, Pages } from '../../contracts/units.ts';

/** What both images' comparisons came to. */
export interface CheckedMemory {
  /** The source's frozen image against what it sent. */
  readonly source: ImageComparison;
  /** The target's memory file against what it received. */
  readonly target: ImageComparison;
  /** Pages that the guest had written before they were compared. */
  readonly writtenPageCount: Pages;
  /** Wrong at the target, whoever found them. */
  readonly wrongPageCount: Pages;
}

/** What comparing all disks of both sides came to; blocks have 64 KiB. */
export interface ComparedDisks {
  readonly blockCount: number;
  /** The guest may have written them. */
  readonly differingBlockCount: number;
  readonly wallMs: Millis;
  /** Of both runners; the VMMs read the images besides. */
  readonly cpuMs: Millis;
}

/** A block as it ought to be, in a file of its own. */
export interface RightBlock {
  /** By the order of `disks`. */
  readonly disk: number;
  readonly offset: number;
  readonly path: string;
}

/** A fault that a lab plants at one side, to show that it is found; see native/session. */
export interface InjectedFault {
  readonly fault: 'read' | 'skipped' | 'received' | 'decoded' | 'stored' | 'block';
  /** For `block`: a block of every disk. */
  readonly page: number | null;
  /** For `skipped`: 16 bytes in hex that mark every page that is skipped. */
  readonly mark: string | null;
}
