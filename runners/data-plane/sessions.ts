/**
 * The data plane as the host runner sees it: one listener a runner, one session a migration and
 * side. This file fixes names, units and failures; memory-engine.ts makes them from the addon.
 * Page data never enters JavaScript; progress is polled.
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
import type { CheckedMemory, ComparedDisks, InjectedFault, RightBlock } from './comparisons.ts';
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

/** What the source knows beyond the record; the parts lie inside the blackout. */
export interface FinishedMemory extends MemoryRecord {
  readonly lastPassPages: Pages;
  readonly scanMs: Millis;
  readonly sendMs: Millis;
  /** Walk over the file's holes, beside the sending. */
  readonly holesMs: Millis;
}

/** Where an image is served by NBD. */
export interface DiskEndpoint {
  readonly nbdSocket: string;
  readonly exportName: string;
}

/** How a move goes on; `reason` is one sentence for people and for the summary. */
export interface ConvergenceDecision {
  readonly decision: 'switch-over' | 'post-copy' | 'give-up';
  /** Why, see `Reason` in native/core/src/convergence.rs: met-aim, flat-within-budget, ... */
  readonly cause: string;
  readonly reason: string;
}

/** The path as it is, with what its mode says of the ledger. */
export interface PathRules extends PathReport {
  /** An answer that takes longer means that the ledger was away. */
  readonly ledgerAnswerMsMax: Millis;
}

/** One look at a source session; free of locks that the transfer needs. */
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
  /** Of memory and disks: not sent, because the target held them, or had the same elsewhere. */
  readonly bytesHeld: Bytes;
  readonly dirtyBytesPerSecond: BytesPerSecond;
  /** Of memory as the guest has it, however few bytes that takes on the link. */
  readonly sendBytesPerSecond: BytesPerSecond;
  /** 0 to 100, never falls. */
  readonly percent: number;
  /** Null while there is no honest estimate. */
  readonly etaMs: Millis | null;
  /** Where it leads if link and guest go on as they are. */
  readonly outlook: MigrationForecast;
  /**
   * Memory that has still to get over as it is now, pages of zeros left out; before the first round
   * what a look at the memory file found.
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
  /** Of the disks, what the target held when this session began: it is not sent. */
  readonly diskHeldBytes: Bytes;
  /** The lane of a mirror has ended before the mirror did. */
  readonly hasLostDiskLane: boolean;
  /** Mirror writes of each disk so far; read again once the mirrors are drained and detached. */
  readonly ioSequence: readonly number[];
  readonly missingPages: Pages;
  readonly postCopyFaults: number;
  /** Sums over what each disk's answered mirror writes were; equal once the mirrors are drained. */
  readonly diskDigests: readonly string[];
  /** Of the image check so far. */
  readonly pagesCompared: Pages;
  /** Null before the first pages. */
  readonly encoding: PageEncoding | null;
  /** Null before the first lane. */
  readonly path: PathRules | null;
  /** Null where one-sided writes were not asked for. */
  readonly rdma: RdmaReport | null;
  /** As it was explained last. */
  readonly transport?: TransportReport;
  /** Absent with the direct engine. */
  readonly stream?: StreamReport;
  /** Code and detail of what ended it, null while nothing did. */
  readonly failure: { readonly code: string; readonly detail: string } | null;
}

/** One look at a target session. */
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

/** VMs that may be made of each other's pages. */
export interface PageGroup {
  readonly name: string;
  /** Of its other VMs on this host, and of those that left something here. */
  readonly memoryPaths: readonly string[];
}

/** What the target knows before anything of a move arrives. */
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
  /** For each disk the file that it was made of, or null where this host has none. */
  readonly baseImages?: readonly (string | null)[];
  readonly balloon: boolean;
  /** What a runner before this one has received into the same memory and disks is kept. */
  readonly adopted: boolean;
  /** Null: every page is sent. */
  readonly pageGroup: PageGroup | null;
  /** The source may write memory by itself, NOT encrypted, over this kind of network; null: not. */
  readonly rdma: RdmaChoice | null;
  /** Off: the guest's writes are not tracked after its start. */
  readonly exactness: VerificationMode;
  /** Null but in a lab. */
  readonly planted: InjectedFault | null;
}

/** What the source needs for one try; a second try is a second session. */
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
  /** From startPreCopy; the move is given up (or goes to post-copy with consent) then. */
  readonly deadlineMs: Millis;
  /** The VM is in a page group: the target is asked for what it has of its pages. */
  readonly offersPages: boolean;
  /** For each disk the file that it was made of, or null where this host has none. */
  readonly baseImages?: readonly (string | null)[];
  /** Over what memory is written past the lanes, NOT encrypted, where the target allows it. */
  readonly rdma: RdmaChoice | null;
  readonly exactness: VerificationMode;
  /** Null: by what is measured of the path. */
  readonly pathMode: PathMode | null;
  /** Null but in a lab. */
  readonly planted: InjectedFault | null;
}

/** What the ledger holds of a last pass whose missing pages are still to be served. */
export type FrozenRecord = Pick<MemoryRecord, 'digest' | 'missingDigest' | 'missingPageCount'>;

/** What a target understands beyond what every one does; see `peerFeatures`. */
export interface TargetKnows {
  /** It says what it holds of a move before this one in few bytes a page. */
  readonly shortLists: boolean;
  /** It drops filler while it does, which opens up a long path for the pages that follow. */
  readonly listFiller: boolean;
  /** It takes what the disks' mirrors write also encoded. */
  readonly packedDisks: boolean;
  /** It lets the lane of such a mirror go on over another connection. */
  readonly renewableDisks: boolean;
  /** It decodes pages after others that it has, of the guest or of a base image. */
  readonly prefixes: boolean;
  /** It drops filler before the device state: see `openUp`, which then begins by itself. */
  readonly filler: boolean;
}

/**
 * The source's side of one try. Order: open, agree, connect, startPreCopy, waitConverged, (VM
 * stopped by the caller) finishMemory, then close after Settle, or abort. Any method of a closed
 * session throws internal; methods that return promises reject with link/lost, link/refused,
 * engine/tracking, engine/failed, migration/cancelled (after abort).
 */
export interface SourceSession {
  /** What the target has agreed to; without it, or after connect, it is asked for nothing more. */
  agree(target: TargetKnows): void;
  /** Lanes go this way from now on; those that are open are cut and opened again. */
  reroute(route: LaneRoute): void;
  /** Why they go as they do, for snapshots. */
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
  /** Begins to open lanes while the target is still asked; nothing comes of that until connect. */
  openAhead(): void;
  /** All lanes, the device-state tunnel and the disk sockets are up. Idempotent. */
  connect(): Promise<void>;
  /** Arms dirty tracking and starts round 0. Failure: engine/tracking. */
  startPreCopy(): void;
  /** Resolves once the rounds may end; rounds go on in the background until finishMemory. */
  waitConverged(): Promise<ConvergenceDecision>;
  /**
   * Shortly before the VM is stopped: lets the path carry much at once, by sending bytes that the
   * target drops and must have agreed to (peer feature `filler`). Some round trips; on a short path
   * none. Failure: link/*.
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
   * Once the target has every page: compares the frozen image with what was sent, unless that was
   * done in the blackout, and tells the target what is wrong. Never ends with `exactness: off`.
   */
  checkImage(): Promise<ImageComparison>;
  /**
   * Tells the target what the blocks of the frozen disks are, which are served in the order of
   * `disks`; resolves when it has no questions left.
   */
  checkDisks(images: readonly DiskEndpoint[]): Promise<void>;
  setBandwidth(bandwidthBytesPerSecond: BytesPerSecond): void;
  /** Takes only 1-99 % of what the path carries until the VM stands. Failure: input/invalid. */
  setShare(percent: number): void;
  /**
   * Whether the disks' writes pass without waiting for the limit, and without counting. At first
   * they are bound by it, together with memory; a pause is for memory alone.
   */
  setDisksFree(free: boolean): void;
  setDowntimeBudget(downtimeBudgetMs: Millis): void;
  /**
   * What may be done to pages: whatever is soonest over, or the codec of that name. Without a call
   * they go as they are.
   */
  setEncoding(codec: string): void;
  pause(): void;
  resume(): void;
  /**
   * Cuts the disks' streams off if `epoch` is above theirs: the VM goes on here, what they still
   * carry is nobody's. Waits for no answer of the target.
   */
  raiseDisks(epoch: number): Promise<void>;
  /** Asks for post-copy as soon as round 0 has ended; refused without consent (input/invalid). */
  postCopyNow(): void;
  snapshot(): SourceSnapshot;
  /** Ends the try in at most 1 s, link stalled or not; tracking is off when it resolves. */
  abort(): Promise<void>;
  /** Lets go of everything. Idempotent, also after abort; never touches the VM's memory. */
  close(): Promise<void>;
}

/** The target's side of one try, made by LaneListener.expect. */
export interface TargetSession {
  /** All of the VM comes as one stream of QEMU; memory is in when that has ended. */
  expectStream(): void;
  /** The source's final marker and all before it is in. Rejects: link/lost, migration/digest. */
  waitMemoryIn(): Promise<MemoryRecord>;
  /** Flushes every disk behind the gate. Failure: disk/mirror. */
  flushDisks(): Promise<void>;
  /**
   * Puts an epoch that is durable already in force: resolves when no write of a lower one can reach
   * a disk any more. The VMM's exports have to be gone. Failures: ownership/refused, vmm/timeout.
   */
  raiseDisks(epoch: number): Promise<void>;
  /** Post-copy: every page is present and faults are off. Resolves at once when none is missing. */
  waitWhole(): Promise<{ readonly digest: string }>;
  /** Once the guest runs with every page: compares the memory file with what was received. */
  beginCheck(): void;
  /** Both comparisons. Never ends with `exactness: off`, or while the source is away. */
  waitChecked(): Promise<CheckedMemory>;
  /** Puts wrong pages right that the guest has not written since its start. The VM must stand. */
  repair(): Promise<{ readonly repairedPageCount: Pages; readonly writtenPageCount: Pages }>;
  /** The disks, as the VMM serves them, against the source's. Never ends while that is away. */
  comparedDisks(): Promise<ComparedDisks>;
  /**
   * How many of the blocks that differ are not in the bitmap `written` of the VMM's exports. Only a
   * VM that stands has all of its writes in there.
   */
  wrongBlocks(): Promise<number>;
  /** What wrong blocks ought to hold, fetched from the source into files of that user. */
  fetchBlocks(
    store: { readonly directory: string; readonly uid: number },
  ): Promise<readonly RightBlock[]>;
  /** How many of them the images still don't hold. */
  blocksLeft(): Promise<number>;
  /** The guest's writes are no longer tracked: has to come before its next move. Idempotent. */
  endCheck(): Promise<void>;
  snapshot(): TargetSnapshot;
  close(): Promise<void>;
}

/** One a runner: TLS lanes of all incoming moves arrive here; garbage on the port is dropped. */
export interface LaneListener {
  readonly port: number;
  /** Registers a move; lanes of unknown ones are refused. Failure: input/invalid when it exists. */
  expect(options: TargetOptions): TargetSession;
  /**
   * Takes over the post-copy that a runner before this one has left: pages that arrived are known
   * from the journal beside the memory file, the rest comes from the source. What keeps it from
   * going on rejects waitMemoryIn and waitWhole (engine/failed, engine/tracking).
   */
  resume(options: TargetOptions): TargetSession;
  /** All certificates that are revoked by now: no new lane of theirs is accepted. */
  revoke(serials: readonly string[]): void;
  /** Stops accepting and closes its sessions. Idempotent. */
  close(): Promise<void>;
}

/** The engine itself; a fake of it makes the hand-over testable without QEMU. */
export interface MemoryEngine extends Probes {
  /** Failure: input/invalid for unusable certificates or an address in use. */
  openListener(options: {
    readonly address: string;
    /** 0 lets the kernel choose. */
    readonly port: number;
    readonly tls: LaneTls;
    /** Takes QUIC too, and leads tunnels that come by it to this unix socket. */
    readonly quicControlSocket?: string | null;
  }): LaneListener;
  /** A connection to the target's runner through a lane. Failures: link/lost, link/refused. */
  openTunnel(route: LaneRoute): Promise<Socket>;
  /** Does no network I/O yet. Failure: input/invalid. */
  openSource(options: SourceOptions): SourceSession;
  /**
   * Serves a frozen image whose runner died after the hand-over: connect and servePostCopy are all
   * that is left to call. The target says what was missing, the record vouches for it.
   */
  resumeSource(options: SourceOptions, record: FrozenRecord): SourceSession;
}
