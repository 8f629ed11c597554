/** A migration's endpoint and transport (docs/operations/migration-network.md). */
import { formatBytes } from '../units.ts';

export const transports = ['tcp', 'quic'] as const;
export type Transport = (typeof transports)[number];

/** The feature name of a host that accepts QUIC. */
export const quicFeature = 'quic';

/** The target runner's listeners. The secret is exchanged peer to peer, not here. */
export interface TargetEndpoint {
  readonly peerAddress: string;
  readonly peerPort: number;
  readonly laneAddress: string;
  readonly lanePort: number;
  /** It takes QUIC too, by UDP at the port of the lanes; absent from older runners. */
  readonly quic?: boolean;
  /** Identifies this preparation; each attempt has its own. */
  readonly session?: string;
  /** Why it is prepared for the stream engine; absent: it is for the direct one. */
  readonly streamReason?: string;
}

export type TransportReport =
  | { readonly name: Transport; readonly reason: 'default' | 'asked' | 'tcp-blocked' }
  | {
      readonly name: Transport;
      /** The path lost so much that both were compared. */
      readonly reason: 'measured';
      readonly bytesPerSecond: Readonly<Record<Transport, number>>;
    };

const reasons = {
  'default': 'the default', 'asked': 'as asked', 'tcp-blocked': 'TCP does not get through',
} as const;

/** "QUIC (TCP does not get through)". Pure. */
export function formatTransport(report: TransportReport): string {
  const why = report.reason === 'measured'
    ? `lossy path: TCP ${formatBytes(report.bytesPerSecond.tcp)}/s, `
      + `QUIC ${formatBytes(report.bytesPerSecond.quic)}/s`
    : reasons[report.reason];
  return `${report.name.toUpperCase()} (${why})`;
}
