/** Report of the number of connections that a migration uses, with the reason. */

export interface LinkConnections {
  /** Those that carry memory and disks. */
  readonly count: number;
  /**
   * short-path and bbr: one fills the path; no-bbr: lost packets hold each back on a long path;
   * flow-limit: the path limits each; cubic-faster and bbr-faster: one does with that congestion
   * control; trial: another setting is being tried.
   */
  readonly reason: string;
}

/** "16 connections (no-bbr)". Pure. */
export const formatConnections = ({ count, reason }: LinkConnections): string =>
  `${count} connection${count === 1 ? '' : 's'} (${reason})`;
