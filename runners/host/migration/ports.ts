/**
 * The interfaces that both sides of a migration depend on: VMM, disks, gates, ledger and clock. The
 * host runner supplies real ones and tests supply fakes; source-migration.ts and
 * target-migration.ts use nothing else.
 */
import type { Logger } from 'pino';
import type { VerificationReport } from '../../../contracts/migration/verification.ts';
import type { CodedError } from '../../../contracts/failures.ts';
import type { HostName, Incarnation, MigrationId, VmName } from '../../../contracts/identity.ts';
import type { MigrationPolicy } from '../../../contracts/migration.ts';
import type { Ledger, TransferRecord } from '../../../contracts/ownership.ts';
import type { CorrectBlock } from '../../data-plane/comparisons.ts';
import type { DiskEndpoint, SourceSession } from '../../data-plane/sessions.ts';
import type { UnsignedTransferRecord } from '../../ownership/signing.ts';
import type { PeerFeature, PeerMessage } from './peer-messages.ts';
import type { Throttle } from './throttle.ts';

/** A moment that QEMU stamped, on this host's wall clock, ms since the epoch. */
export interface Stamped {
  readonly eventMs: number;
}

/** The VMM that runs the VM at the source. */
export interface SourceVmm {
  /**
   * Stops all vCPUs and drains disk I/O; resolves when the command has returned, however long the
   * guest's writes wait for a volume: nothing can be asked of the VMM before.
   */
  stop(): Promise<Stamped>;
  /** QEMU's stream without guest RAM into a unix socket; resolves when QEMU calls it completed. */
  sendDeviceState(socketPath: string): Promise<void>;
  /** cont, also after the device state has left. Resolves with the RESUME event. */
  resume(): Promise<Stamped>;
  /** Fails with disk/full if a write has paused the VM. */
  requireRoom(): Promise<void>;
  /** Memory is copied from now on, beside the running guest. */
  copying(): void;
  /** Signals that the migration no longer waits for this VMM, wherever the VM runs. */
  moveOver(): void;
  /** Writes the epoch under which the image runs from now on; durable when it resolves. */
  stamp(epoch: number): Promise<void>;
  readonly incarnation: Incarnation;
  /** Resolves with vmm/gone when its process ended, vm/stopped-itself when its guest shut down. */
  readonly ended: Promise<CodedError>;
}

/** Progress of one migration's disks, summed over all mirrors. */
export interface MirrorProgress {
  readonly bytesTotal: number;
  readonly bytesDone: number;
  /** The total that the jobs first reported; the current total grows with guest writes. */
  readonly bytesAtStart: number;
  /** Allocated bytes of the images; null if the VMM does not report them. */
  readonly bytesAllocated: number | null;
  /** Current limit of outgoing traffic, for disks and memory together; 0 = none. */
  readonly bytesPerSecondMax: number;
  readonly mode: 'none' | 'background' | 'write-blocking';
  /** Why guest writes are held back, for users; '' when they are not. */
  readonly said: string;
}

/** The mirrors of one migration at the source. */
export interface SourceDisks {
  /** Removes the mirrors that a dead runner left; call it before `start`. */
  clear(): Promise<void>;
  /** Starts a mirror a disk into its socket; repeats join. */
  start(sockets: readonly string[]): Promise<void>;
  /** Every mirror is in sync and follows the guest's writes. */
  synchronised(): Promise<void>;
  /** Changes the migration's limit; 0 = none. */
  setBandwidth(bytesPerSecond: number): Promise<void>;
  /**
   * Just before STOP: guest writes go to the target at once and the local images are flushed, so
   * that little is left to drain.
   */
  tighten(): Promise<void>;
  /** After STOP: nothing dirty or in flight. The jobs stay, so that an abort loses nothing. */
  drained(): Promise<void>;
  /** Whether the guest waits for a target that is silent now. Ask at intervals while it is. */
  holdsGuest(): boolean;
  /** Cuts the connection to an unresponsive target, so that guest writes do not hang on it. */
  cut(): Promise<void>;
  /** Cancels the mirrors; the VM continues on its own disks. Idempotent. */
  cancel(): Promise<void>;
  progress(): MirrorProgress;
}

/** The incoming VMM at the target. */
export interface TargetVmm {
  /** A copy of its VM comes in from now on, until `resume` or `kill`. */
  copying(): void;
  /** Device state is loaded, the disks' images are this VMM's. */
  loaded(): Promise<void>;
  /** The writable exports for the mirrors are gone; called after the last flush. */
  closeExports(): Promise<void>;
  resume(): Promise<Stamped>;
  /** Stops the guest if it runs; nothing writes memory and disks when it resolves. */
  pause(): Promise<void>;
  /** Resumes the guest after `pause`. */
  goOn(): Promise<void>;
  /** Announces the VM's new location on its segments. */
  announce(): Promise<void>;
  stamp(epoch: number): Promise<void>;
  /** Signals that this attempt is over and the VMM waits for another. */
  moveOver(): void;
  /** Kills and reaps it; true when it is certain that no RESUME was seen. */
  kill(): Promise<boolean>;
  readonly incarnation: Incarnation;
  readonly ended: Promise<CodedError>;
}

/** The local disks of a frozen VM, as its VMM shows them. */
export interface FrozenDisks {
  /** Where they are read while they are served. */
  readonly exports: readonly DiskEndpoint[];
  /** Lets them be read. */
  serve(): Promise<void>;
  /** Nothing of that is left in the VMM. Idempotent. */
  letGo(): Promise<void>;
}

/** The local disks of a VM that has arrived, also while it runs. */
export interface ArrivedDisks extends FrozenDisks {
  /** Where blocks are put that are to be written. */
  readonly store: { readonly directory: string; readonly uid: number };
  /** Starts tracking guest writes; call it after the mirrors' last write. */
  noteWrites(): Promise<void>;
  /** As `serve`, with marks of what the guest has written so far. */
  serveWritten(): Promise<void>;
  /** The VM must be paused, and the caller must read the blocks again. */
  write(blocks: readonly CorrectBlock[]): Promise<void>;
}

/** A data plane session that writes disks under an epoch and can be fenced. */
export interface FencedDisks {
  /** Resolves when nothing of a lower epoch is on its way any more. */
  raiseDisks(epoch: number): Promise<void>;
}

/** The epoch gate and the NIC gate of one VM on this host. */
export interface VmGates {
  /**
   * Puts the streams of a move under the gate until `leave`: a raise above `epoch` ends them first.
   * Failure: ownership/refused when the gate is above it already.
   */
  enter(epoch: number, disks: FencedDisks): { leave(): void };
  /** Durable, then in force; resolves when no write of a lower epoch is in flight any more. */
  raise(epoch: number, volumePermit?: string): Promise<void>;
  /**
   * A VM with `failover: automatic` is bound to a lease of this epoch, counted from now; others are
   * left alone. Has to resolve before the first instruction. Waits out a silent ledger. Failures:
   * ownership/refused, vmm/gone (no guard), vmm/timeout (a silent one).
   */
  bindLease(epoch: number): Promise<void>;
  /** Puts the ledger's present firewall rules on the taps, so that `openNics` need not. */
  prepareNics(): Promise<void>;
  openNics(): Promise<void>;
  /** `keepsRunning`: nothing else silences the VM, so its taps are taken down as well. */
  closeNics(options?: { readonly keepsRunning?: boolean }): Promise<void>;
}

/** The two runners' exchange about one migration; PeerLink implements it. */
export interface PeerConversation {
  /** Resolves once, with the reason, when nothing more will come or go. */
  readonly gone: Promise<Error>;
  /** Whether the peer agreed on this feature. */
  knows(feature: PeerFeature): boolean;
  send(message: PeerMessage): void;
  /** Delivers the queued messages and all later ones. One listener at a time. */
  listen(listener: (message: PeerMessage) => void): void;
  /** Lets the peer be silent for much longer, while `isHarmless` says that no guest waits. */
  bearSilenceWhile(isHarmless: () => boolean): void;
  /** Peer's clock minus ours, ms, with its error. Resolves when it has answered, or is gone. */
  compareClocks(
    sampleCount?: number,
  ): Promise<{ readonly offsetMs: number; readonly errorMs: number }>;
  close(): void;
}

/** Where a source's lanes lead, so that a restarted runner can serve a frozen image. */
export interface MigrationLanes {
  readonly address: string;
  readonly port: number;
  readonly count: number;
  readonly bandwidthBytesPerSecond: number;
}

/** The durable record from which a restarted runner learns this host's stage in a migration. */
export interface MigrationNote {
  readonly version: 1;
  readonly migration: MigrationId;
  readonly side: 'source' | 'target';
  readonly epoch: number;
  readonly peer: HostName;
  /**
   * `open`: a target is prepared. If the ledger has committed this migration, everything has
   * arrived, because Ready attests that. A copying source also has an open note, which shows its
   * next runner that it is a successor; its other stages follow the switchover. `declining`: the
   * start here is in the ledger, but the VMM died without running, so the source keeps the VM.
   * `damaged`: the VM started here with corrupt pages and is paused until an operator decides.
   */
  readonly stage: 'open' | 'quiescing' | 'handed-over' | 'declining' | 'damaged';
  /** The verification report of a damaged VM. */
  readonly exactness?: VerificationReport | undefined;
  /** In a source's notes. */
  readonly lanes?: MigrationLanes | undefined;
}

/** Shared by both halves. */
export interface MigrationWorld {
  readonly host: HostName;
  readonly ledger: Ledger;
  sign(record: UnsignedTransferRecord): TransferRecord;
  signDeclined(statement: {
    readonly vm: VmName;
    readonly migration: MigrationId;
    readonly epoch: number;
    readonly incarnation: Incarnation;
  }): string;
  /** Durable when it resolves. */
  note(vm: VmName, note: MigrationNote | null): Promise<void>;
  /** Wall clock with fractions, ms. */
  nowMs(): number;
  sleep(ms: number): Promise<void>;
}

/** The dependencies of the source side of one migration. */
export interface SourceOptions {
  readonly migration: MigrationId;
  readonly vm: VmName;
  readonly target: HostName;
  readonly epoch: number;
  readonly policy: MigrationPolicy;
  readonly world: MigrationWorld;
  readonly vmm: SourceVmm;
  readonly disks: SourceDisks;
  /** Null without local disks. */
  readonly frozenDisks: FrozenDisks | null;
  readonly gates: VmGates;
  readonly session: SourceSession;
  readonly throttle: Pick<Throttle, 'percent' | 'peakPercent' | 'hasRoom' | 'end'>;
  /** Resolves at a good moment for a switchover that the engine is ready for. */
  readonly awaitSwitchover?: () => Promise<void>;
  readonly openLink: () => Promise<PeerConversation>;
  readonly lanes: MigrationLanes;
  /** An earlier session, perhaps of a dead runner, began the same migration. */
  readonly isSuccessor: boolean;
  /** Sockets that the session listens on: device state, and one a disk. */
  readonly deviceStateSocket: string;
  readonly diskSockets: readonly string[];
  readonly log: Logger;
}
