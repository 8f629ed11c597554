/**
 * The data plane's interface to the host runner: one listener per runner, one session per migration
 * and side. This file defines names, units and failures; memory-engine.ts implements them with the
 * addon. Page data never enters JavaScript, and progress is polled.
 */
import type { Socket } from 'node:net';
import type { StreamStats, StreamReport } from '../../contracts/migration/engine.ts';
import type { VerificationMode, ImageComparison } from '../../contracts/migration/verification.ts';
import type { LinkConnections } from '../../contracts/migration/link-connections.ts';
import type { PageEncoding } from '../../contracts/migration/compression.ts';
import type { PathMode, PathReport } from '../../contracts/migration/path-mode.ts';
import type { PostCopyStalls } from '../../contracts/migration/post-copy.ts';
import type { MigrationForecast } from '../../contracts/migration/prediction.ts';
import type { RdmaChoice, RdmaReport } from '../../contracts/migration/rdma.ts';
import type { TransportReport } from '../../contracts/migration/transport.ts';
import type { Bytes, BytesPerSecond, Millis, Pages } from '../../contracts/units.ts';
import type { CheckedMemory, ComparedDisks, InjectedFault, CorrectBlock } from './comparisons.ts';
import type { Probes } from './probes.ts';
import type { LaneRoute, LaneTls } from './routes.ts';

export type { LaneTls };

/** The final pass, as Quiesced and Ready carry it. Digests are lower-case hex. */
export interface MemoryRecord {
  /** Multiset digest of every page the target holds, 32 hex digits. */
  readonly digest: string;
  /** blake3 over the numbers of missing pages, 64 hex digits; of nothing when none is missing. */
  readonly missingDigest: string;
  readonly missingPageCount: Pages;
  /** Writes of each disk's mirror that passed this side, in the order of `disks`. */
  readonly ioSequence: readonly number[];
}

/** The record with the source's timings; all parts lie inside the blackout. */
export interface FinishedMemory extends MemoryRecord {
  readonly lastPassPages: Pages;
  readonly scanMs: Millis;
  readonly sendMs: Millis;
  /** Time to scan the file's holes, in parallel with sending. */
  readonly holesMs: Millis;
}

/** The NBD endpoint of a disk image. */
export interface DiskEndpoint {
  readonly nbdSocket: string;
  readonly exportName: string;
}

/** The next step of a migration; `reason` is one sentence for the summary. */
export interface ConvergenceDecision {
  readonly decision: 'switch-over' | 'post-copy' | 'give-up';
  /** Why, see `Reason` in native/core/src/convergence.rs: met-aim, flat-within-budget, ... */
  readonly cause: string;
  readonly reason: string;
}

/** The measured path, with the ledger timeout of its mode. */
export interface PathRules extends PathReport {
  /** A slower reply means that the ledger was unavailable. */
  readonly ledgerAnswerMsMax: Millis;
}

/** A snapshot of a source session; takes no lock that the transfer needs. */
export interface SourceSnapshot {
  readonly state:
    | 'open' | 'connected' | 'pre-copy' | 'converged' | 'finishing' | 'finished' | 'post-copy'
    | 'ended' | 'aborted' | 'failed';
  readonly paused: boolean;
  readonly round: number;
  readonly bytesPlanned: Bytes;
  readonly bytesDone: Bytes;
  /** Bytes at the sockets of lanes and tunnels, both directions, TLS included. */
  readonly bytesOnWire: Bytes;
  /** Bytes that had to be sent a second time because a lane broke. */
  readonly bytesResent: Bytes;
  readonly pagesSent: Pages;
  readonly zeroPages: Pages;
  /** Memory and disk bytes not sent because the target already had their content. */
  readonly bytesHeld: Bytes;
  readonly dirtyBytesPerSecond: BytesPerSecond;
  /** Rate in guest memory bytes, however few bytes they take on the link. */
  readonly sendBytesPerSecond: BytesPerSecond;
  /** 0 to 100, never falls. */
  readonly percent: number;
  /** Null while there is no honest estimate. */
  readonly etaMs: Millis | null;
  /** The forecast if link and guest stay as they are. */
  readonly outlook: MigrationForecast;
  /**
   * Memory still to be sent, without zero pages. Before the first round, an estimate from the
   * memory file.
   */
  readonly bytesLeft: Bytes;
  readonly estimatedDowntimeMs: Millis | null;
  /** Cause of the latest decision, see ConvergenceDecision.cause. */
  readonly convergence: string;
  readonly lanesConnected: number;
  /** Null before the first MiB. */
  readonly connections: LinkConnections | null;
  readonly laneReconnects: number;
  readonly deviceStateBytes: Bytes;
  readonly diskBytes: Bytes;
  /** Disk bytes that the target had when this session began; they are not sent. */
  readonly diskHeldBytes: Bytes;
  /** The lane of a mirror has ended before the mirror did. */
  readonly hasLostDiskLane: boolean;
  /** A mirror has a request that the target has not answered. */
  readonly disksAwaitTarget?: boolean;
  /** For each disk: the target's image read as zeros throughout when this session began. */
  readonly blankDisks?: readonly boolean[];
  /** Mirror writes of each disk so far; read again once the mirrors are drained and detached. */
  readonly ioSequence: readonly number[];
  readonly missingPages: Pages;
  readonly postCopyFaults: number;
  /** Digest of each disk's acknowledged mirror writes; equal on both sides once drained. */
  readonly diskDigests: readonly string[];
  /** Pages verified so far. */
  readonly pagesCompared: Pages;
  /** Null before the first pages. */
  readonly encoding: PageEncoding | null;
  /** Null before the first lane. */
  readonly path: PathRules | null;
  /** Null where one-sided writes were not asked for. */
  readonly rdma: RdmaReport | null;
  /** The last report passed to `explain`. */
  readonly transport?: TransportReport;
  /** Absent with the direct engine. */
  readonly stream?: StreamReport;
  /** Code and detail of the failure that ended the session, or null. */
  readonly failure: { readonly code: string; readonly detail: string } | null;
}

/** A snapshot of a target session. */
export interface TargetSnapshot {
  readonly state:
    'waiting' | 'receiving' | 'memory-in' | 'post-copy' | 'whole' | 'closed' | 'failed';
  readonly lanesConnected: number;
  readonly pagesReceived: Pages;
  readonly bytesOnWire: Bytes;
  readonly deviceStateBytes: Bytes;
  readonly ioSequence: readonly number[];
  readonly missingPages: Pages;
  readonly postCopyFaults: number;
  readonly stalls: PostCopyStalls | null;
  readonly diskDigests: readonly string[];
  readonly pagesCompared: Pages;
  readonly failure: { readonly code: string; readonly detail: string } | null;
}

/** A group of VMs whose pages may be deduplicated against each other. */
export interface PageGroup {
  readonly name: string;
  /** Memory files of the group's other VMs on this host, and of their baselines. */
  readonly memoryPaths: readonly string[];
}

/** Options of a target session, known before any data arrives. */
export interface TargetOptions {
  readonly migration: string;
  readonly epoch: number;
  /** The only identity whose lanes are taken, e.g. novacron://host/h1. */
  readonly sourceIdentity: string;
  /** The incoming VMM's memory file; emptied when the session opens, unless it is adopted. */
  readonly memoryPath: string;
  readonly memoryBytes: Bytes;
  readonly vmmPid: number;
  /** Unix socket of the VMM's migrate-incoming; may appear up to 10 s after the lanes. */
  readonly deviceStateSocket: string;
  /** Unix sockets of the VMM's NBD server, one a disk, with the export the mirror writes. */
  readonly disks: readonly DiskEndpoint[];
  /** Faults are registered on the VMM before device load, so that pages may be missing. */
  readonly postCopyAllowed: boolean;
  /** The base image of each disk, or null if this host does not have it. */
  readonly baseImages?: readonly (string | null)[];
  readonly balloon: boolean;
  /** Keeps the data that an earlier runner received into the same memory and disks. */
  readonly adopted: boolean;
  /** Null: every page is sent. */
  readonly pageGroup: PageGroup | null;
  /** Kind of network over which the source may write memory by RDMA, NOT encrypted; or null. */
  readonly rdma: RdmaChoice | null;
  /** Off: the guest's writes are not tracked after its start. */
  readonly exactness: VerificationMode;
  /** Null outside a lab. */
  readonly planted: InjectedFault | null;
}

/** Options of a source session. Each attempt has its own session. */
export interface SourceOptions extends LaneRoute {
  readonly migration: string;
  readonly epoch: number;
  /** 1 to limits.laneCountMax. */
  readonly laneCount: number;
  readonly memoryPath: string;
  readonly memoryBytes: Bytes;
  readonly vmmPid: number;
  /** Unix socket that this session makes; QEMU's `migrate unix:` connects to it. */
  readonly deviceStateSocket: string;
  /** Unix sockets that this session makes, one a disk; the mirror job's NBD client connects. */
  readonly disks: readonly { readonly socket: string }[];
  /** Owner of the sockets, null to leave them to this process: QEMU runs as a uid of its own. */
  readonly socketUid: number | null;
  /** Cap for what lanes and disks send together; 0 = none. */
  readonly bandwidthBytesPerSecond: BytesPerSecond;
  readonly downtimeBudgetMs: Millis;
  /** Consent to post-copy. */
  readonly postCopy: boolean;
  /** Whether pages may become holes without being written; only then are holes looked for. */
  readonly balloon: boolean;
  /** Counted from startPreCopy. Then the migration gives up, or enters post-copy if allowed. */
  readonly deadlineMs: Millis;
  /** The VM is in a page group, so the target is asked which of its pages it has. */
  readonly offersPages: boolean;
  /** The base image of each disk, or null if this host does not have it. */
  readonly baseImages?: readonly (string | null)[];
  /** Kind of network for RDMA writes, NOT encrypted, if the target allows them; or null. */
  readonly rdma: RdmaChoice | null;
  readonly exactness: VerificationMode;
  /** Null: chosen from measurements of the path. */
  readonly pathMode: PathMode | null;
  /** Null outside a lab. */
  readonly planted: InjectedFault | null;
}

/** The ledger's record of a final pass whose missing pages must still be served. */
export type FrozenRecord = Pick<MemoryRecord, 'digest' | 'missingDigest' | 'missingPageCount'>;

/** The optional protocol features of a target; see `peerFeatures`. */
export interface TargetFeatures {
  /** It lists the pages kept from an earlier migration in a few bytes each. */
  readonly shortLists: boolean;
  /** It discards padding during that listing, which warms up a long path for the pages. */
  readonly listFiller: boolean;
  /** It accepts compressed disk mirror writes. */
  readonly packedDisks: boolean;
  /** It lets the lane of such a mirror continue over another connection. */
  readonly renewableDisks: boolean;
  /** It decodes pages against pages that it has, of the guest or of a base image. */
  readonly prefixes: boolean;
  /** It discards padding before the device state; `openUp` then starts by itself. */
  readonly filler: boolean;
}

/**
 * The source's side of one attempt. Order: open, agree, connect, startPreCopy, waitConverged, (the
 * caller pauses the VM) finishMemory, then close after Settle, or abort. Any method of a closed
 * session throws internal. Promises reject with link/lost, link/refused, engine/tracking,
 * engine/failed or, after abort, migration/cancelled.
 */
export interface SourceSession {
  /** Sets the target's optional features. Without this call, or after connect, none is used. */
  agree(target: TargetFeatures): void;
  /** Uses this route from now on; open lanes are cut and reopened. */
  reroute(route: LaneRoute): void;
  /** Records the reason for the transport, for snapshots. */
  explain(transport: TransportReport): void;
  /** It has a bandwidth limit or a share now. */
  readonly isLimited: boolean;
  readonly isClosed: boolean;
  /**
   * Before connect: QEMU will write all of the VM into the socket for device state. There is no
   * pre-copy to start, and finishMemory resolves when QEMU has closed the socket, whole or not.
   */
  carryStream(): void;
  streamFigures(): StreamStats;
  /** Starts to open lanes while the target is still being greeted; they idle until connect. */
  openAhead(): void;
  /** All lanes, the device-state tunnel and the disk sockets are up. Idempotent. */
  connect(): Promise<void>;
  /** Arms dirty tracking and starts round 0. Failure: engine/tracking. */
  startPreCopy(): void;
  /** Resolves once the rounds may end; they continue in the background until finishMemory. */
  waitConverged(): Promise<ConvergenceDecision>;
  /**
   * Warms up the path shortly before the VM is paused, with padding that the target discards (peer
   * feature `filler`). Takes a few round trips, and none on a short path. Failure: link/*.
   */
  openUp(): Promise<void>;
  /**
   * The last pass; the VM must be stopped. Resolves when every byte is handed to the sockets, so
   * that the record can be written while the target still applies it.
   */
  finishMemory(options: { readonly mode: 'pre-copy' | 'post-copy' }): Promise<FinishedMemory>;
  /** Pushes the missing pages until the target is whole; faults are served since finishMemory. */
  servePostCopy(): Promise<{ readonly digest: string }>;
  /**
   * Once the target has every page: compares the frozen image with what was sent, unless the
   * blackout did that, and reports wrong pages to the target. Never ends with `exactness: off`.
   */
  checkImage(): Promise<ImageComparison>;
  /**
   * Sends the target the block digests of the frozen disks, which are served in the order of
   * `disks`. Resolves when the target has no further requests.
   */
  checkDisks(images: readonly DiskEndpoint[]): Promise<void>;
  setBandwidth(bandwidthBytesPerSecond: BytesPerSecond): void;
  /** Uses only 1-99 % of the path's capacity until the VM is paused. Failure: input/invalid. */
  setShare(percent: number): void;
  /**
   * Exempts disk writes from the bandwidth limit, which at first they share with memory. A pause
   * affects only memory.
   */
  setDisksFree(free: boolean): void;
  setDowntimeBudget(downtimeBudgetMs: Millis): void;
  /** Moves the deadline to this long from now. */
  setDeadline(remainingMs: Millis): void;
  /**
   * Selects page compression: automatic (the fastest overall), or the named codec. Without this
   * call pages are sent uncompressed.
   */
  setEncoding(codec: string): void;
  pause(): void;
  resume(): void;
  /**
   * Cuts the disk streams if `epoch` is above theirs: the VM resumes here, and the data in them is
   * void. Does not wait for the target.
   */
  raiseDisks(epoch: number): Promise<void>;
  /** Asks for post-copy as soon as round 0 has ended; refused without consent (input/invalid). */
  postCopyNow(): void;
  snapshot(): SourceSnapshot;
  /** Ends the attempt within 1 s, even on a stalled link; tracking is off when it resolves. */
  abort(): Promise<void>;
  /** Releases everything. Idempotent, also after abort; never touches the VM's memory. */
  close(): Promise<void>;
}

/** The target's side of one attempt, created by LaneListener.expect. */
export interface TargetSession {
  /** All of the VM comes as one stream of QEMU; memory is in when that has ended. */
  expectStream(): void;
  /** The source's final marker and all before it is in. Rejects: link/lost, migration/digest. */
  waitMemoryIn(): Promise<MemoryRecord>;
  /** Flushes every disk behind the gate. Failure: disk/mirror. */
  flushDisks(): Promise<void>;
  /**
   * Enforces an epoch that is already durable: resolves when no write of a lower one can reach a
   * disk. The VMM's exports must be closed. Failures: ownership/refused, vmm/timeout.
   */
  raiseDisks(epoch: number): Promise<void>;
  /** Post-copy: every page is present and faults are off. Resolves at once when none is missing. */
  waitWhole(): Promise<{ readonly digest: string }>;
  /** Once the guest runs with every page: compares the memory file with what was received. */
  beginCheck(): void;
  /** Both comparisons. Never ends with `exactness: off`, or while the source is unreachable. */
  waitChecked(): Promise<CheckedMemory>;
  /**
   * Repairs corrupt pages that the guest has not written since its start. The VM must be paused.
   */
  repair(): Promise<{ readonly repairedPageCount: Pages; readonly writtenPageCount: Pages }>;
  /** Compares the VMM's disks with the source's. Never ends while the source is unreachable. */
  comparedDisks(): Promise<ComparedDisks>;
  /**
   * Counts the differing blocks that are not in the `written` bitmap of the VMM's exports. The
   * bitmap is complete only while the VM is paused.
   */
  wrongBlocks(): Promise<number>;
  /** Fetches the correct content of wrong blocks from the source into files of that user. */
  fetchBlocks(
    store: { readonly directory: string; readonly uid: number },
  ): Promise<readonly CorrectBlock[]>;
  /** Counts the fetched blocks that the images still lack. */
  blocksLeft(): Promise<number>;
  /** Stops tracking the guest's writes; required before its next migration. Idempotent. */
  endCheck(): Promise<void>;
  snapshot(): TargetSnapshot;
  close(): Promise<void>;
}

/** A runner's listener for the TLS lanes of all incoming migrations. It drops invalid input. */
export interface LaneListener {
  readonly port: number;
  /** Registers a migration; unknown lanes are refused. Failure: input/invalid if it exists. */
  expect(options: TargetOptions): TargetSession;
  /**
   * Takes over the post-copy of an earlier runner. The journal beside the memory file lists the
   * pages that arrived; the rest comes from the source. A failure rejects waitMemoryIn and
   * waitWhole (engine/failed, engine/tracking).
   */
  resume(options: TargetOptions): TargetSession;
  /** Sets the revoked certificates; new lanes with them are refused. */
  revoke(serials: readonly string[]): void;
  /** Stops accepting and closes its sessions. Idempotent. */
  close(): Promise<void>;
}

/** The memory engine. A fake of it makes the switchover testable without QEMU. */
export interface MemoryEngine extends Probes {
  /** Failure: input/invalid for unusable certificates or an address in use. */
  openListener(options: {
    readonly address: string;
    /** 0 lets the kernel choose. */
    readonly port: number;
    readonly tls: LaneTls;
    /** Also accepts QUIC, and forwards its tunnels to this unix socket. */
    readonly quicControlSocket?: string | null;
  }): LaneListener;
  /** A connection to the target's runner through a lane. Failures: link/lost, link/refused. */
  openTunnel(route: LaneRoute): Promise<Socket>;
  /** Does no network I/O yet. Failure: input/invalid. */
  openSource(options: SourceOptions): SourceSession;
  /**
   * Serves a frozen image whose runner died after the switchover; only connect and servePostCopy
   * remain to be called. The target lists the missing pages, and the record verifies the list.
   */
  resumeSource(options: SourceOptions, record: FrozenRecord): SourceSession;
}
