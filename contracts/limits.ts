/** Every limit that crosses a process, with its unit in the name and its reason beside it. */
import { gib, kib, mib } from './units.ts';

export const limits = {
  /** Longest path taken from outside; far above real ones, far below PATH_MAX. */
  pathLengthMax: 1024,
  commandLineLengthMax: 2048,
  /** cloud-init's own limit on common clouds is 16 KiB; twice that. */
  cloudInitLengthMax: 32 * kib,
  vcpuCountMax: 64,
  /** A Linux guest with Redis does not boot in less. */
  memoryBytesMin: 64 * mib,
  /** The digest table takes 16 bytes a page: 4 GiB of it for a 1 TiB guest. */
  memoryBytesMax: 1024 * gib,
  diskBytesMax: 16 * 1024 * gib,
  diskCountMax: 8,
  nicCountMax: 4,
  /**
   * Frames between runners and to the ledger: ids, counters, digests; more is an attack or a bug.
   */
  controlFrameBytesMax: 256 * kib,
  /**
   * Post-copy pages that Quiesced may list: as page runs, so that the entry stays below a frame.
   */
  missingRunsMax: 16_384,
  /** Lanes of one migration in this version: cores, not links, are the bound on one machine. */
  laneCountMax: 16,
  /** Share of a guest's CPU time that throttling may take; 100 would be a blackout. */
  throttlePercentMax: 99,
  /** Least memory that is kept free beside a guest's; see `vmmOverheadOf`. */
  vmmOverheadBytes: 192 * mib,
  /** A target's disk may never be filled to its last byte by a copy. */
  diskReserveBytes: 256 * mib,
  /**
   * Space for baselines of VMs that left a host: enough for the largest memory and disk, so that
   * free space is the bound (runners/host/baselines/eviction.ts).
   */
  baselineMemoryBytesMax: 1024 * gib,
  baselineDiskBytesMax: 16 * 1024 * gib,
  /** A host that was emptied for maintenance has its VMs back within the day. */
  baselineHoursMax: 24,
  /** Concurrent migrations of one evacuation; each has its own lanes and share of the link. */
  evacuationConcurrencyMax: 32,
  /** VMs that a failover starts at a time: more would only share the same disks and CPUs. */
  failoverConcurrencyMax: 64,
  /** About 300 migrations, and far below Temporal's limit of 51,200. */
  evacuationHistoryEventsMax: 4_000,
  /** Attempts of one migration after lost runners or links; more means that something is broken. */
  migrationAttemptCountMax: 21,
  /** Switchovers of one migration: each interrupted one pauses the VM for about two seconds. */
  handOverCountMax: 4,
  /** Applies only to the replay of old runs; see workflows/migration/event-limit.ts. */
  migrationHistoryEventsMax: 150,
  /** Longest deadline or grace period: ten years, well within what Temporal's timers take. */
  durationMsMax: 3650 * 86_400_000,
} as const;

/**
 * Memory that a guest needs beside its own: 128 MiB for the VMM's heap, and for each GiB 2 MiB of
 * page tables, as much for KVM's, and 4 MiB for a migration's digest table.
 */
export const vmmOverheadOf = (memoryBytes: number): number =>
  Math.max(limits.vmmOverheadBytes, 128 * mib + Math.ceil(memoryBytes / 128));

/** Times that the protocol and the workflows agree on, milliseconds. */
export const timing = {
  workflowTaskTimeoutMs: 2_000,
  heartbeatTimeoutMs: 3_000,
  /** How often a long activity reports; three may be lost before the timeout. */
  heartbeatEveryMs: 900,
  /**
   * A session that no activity attempt has attended for this long ends itself by the ledger's rules
   * (before Quiesced: Abort, and the VM keeps running). Longer than a restart of Temporal or a
   * worker. A copy that has taken longer waits that long instead, up to half an hour.
   */
  sessionUnattendedMsMax: 30_000,
  /**
   * A host whose runner fetches no task for this long is unreachable; a runner restarts in 8 s.
   * Migrations in progress wait for `linkAwayMsMax` instead.
   */
  hostSilentMsMax: 20_000,
  /**
   * Delay from the start on the target to verification. A guest that has just arrived faults on
   * every page that it touches, and its clients would notice a shared core.
   */
  exactnessCheckAfterMs: 100,
  /** Longest verification in the blackout; afterwards, the least wait for one that is stuck. */
  exactnessCheckMsMax: 60_000,
  /** A migration waits this long for a host that is cut off or whose runner is restarting. */
  linkAwayMsMax: 90_000,
  /** Hosts may propose Commit or Abort themselves after this long in the blackout. */
  blackoutSelfDecisionMs: 2_000,
  /** The target proposes Settle itself this long after the start, if the control worker has not. */
  settleSelfDecisionMs: 30_000,
  leaseTtlMs: 12_000,
  leaseRenewEveryMs: 2_000,
  /** Largest assumed relative difference between clock rates. */
  leaseClockRho: 0.01,
  leaseMarginMs: 1_000,
  /**
   * The same for all sites. A group that loses two primaries in a row recovers in about ten
   * seconds. VMs that other sites may take over are paused when this lease expires.
   */
  siteLeaseTtlMs: 30_000,
  siteLeaseRenewEveryMs: 3_000,
  /** By this long after a lease's last renewal, every site has reported its expiry. */
  siteLapseMsMax: 36_000,
  /** A host that is silent for longer has missed three renewals and is considered for failover. */
  failoverSilentMsMin: 6_000,
  /** Interval between polls for silent hosts, and between failover proposals. */
  failoverLookEveryMs: 500,
} as const;

/** Whether the ledger has had no heartbeat from a host for so long that it is unreachable. */
export const isSilent = ({ silentForMs }: { readonly silentForMs: number }): boolean =>
  silentForMs > timing.hostSilentMsMax;
