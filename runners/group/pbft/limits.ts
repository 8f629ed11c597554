/** Sizes and times of a PBFT group. Every queue of a member is bounded by one of them. */

export const pbftLimits = {
  /** 3f+1 for f of 1, 2, 3; each vote goes to everybody, so ten sites send 90 messages a phase. */
  memberCounts: [4, 7, 10],
  /** Fewer voters tolerate no Byzantine member. */
  voterCountMin: 4,
  /**
   * Voters and spares: at most one spare per tolerated fault. With more, the honest members could
   * be too few to prove an outcome (`liarCountMax`).
   */
  memberCountMax: 13,
  /** Changes of the voters: their proofs, a kilobyte each, go with every state that is sent. */
  eraCountMax: 256,
  /** Requests of one member on their way at a time, each through a client of its own. */
  clientCountPerMember: 8,
  /**
   * Characters of one request, and of its result: evidence against a voter with the signatures of a
   * quorum of ten, several times an event of site-ownership.ts. A new view may carry `windowSize`
   * requests from each member, and anybody may make them long.
   */
  operationLengthMax: 4_096,
  /** Characters under one signature: a NEW-VIEW has a signature for each open sequence. */
  signedTextLengthMax: 32_768,
  /**
   * What members send at once: a new view of ten members with the longest requests takes 11 MiB, a
   * full table of ../site-ownership.ts at most 13.
   */
  frameBytesMax: 16 * 1024 * 1024,
  /** Sequences that are sent to a member that lags, for each time that it asks. */
  catchUpCountMax: 16,
  /** Doublings of the time-out: 32 s at 1 s, longer than any repair of a link that helps. */
  timeoutDoublingsMax: 5,
} as const;

/** Settings that all members of a group share, the times excepted. */
export interface PbftSettings {
  /** All members: each knows the keys of all, and all of them get every message. */
  readonly memberCount: number;
  /** The first so many vote at the beginning, the others may later; absent: all. */
  readonly founderCount?: number;
  /** A checkpoint after so many sequences: it costs a copy of the whole state. */
  readonly checkpointEvery: number;
  /** Sequences that may be open above the last stable checkpoint; at least two checkpoints. */
  readonly windowSize: number;
  /** Interval of status messages, which trigger retransmission. */
  readonly statusEveryMs: number;
  /** A request that is not executed for so long is the primary's fault; doubles with each view. */
  readonly requestTimeoutMs: number;
}

export const defaultPbftSettings: PbftSettings = {
  memberCount: 4, checkpointEvery: 64, windowSize: 128,
  // A few round trips of a WAN of 80 ms, so that little is repeated which only is late.
  statusEveryMs: 300,
  // Three message delays and two lost messages at 150 ms.
  requestTimeoutMs: 1_000,
};
