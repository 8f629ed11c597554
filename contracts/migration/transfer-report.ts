/** Report of how a migration's data is transferred. */
import type { StreamReport } from './engine.ts';
import type { LinkConnections } from './link-connections.ts';
import type { PageEncoding } from './compression.ts';
import type { PathReport } from './path-mode.ts';
import type { RdmaReport } from './rdma.ts';
import type { TransportReport } from './transport.ts';

/** Each field is absent before the first bytes are sent, and from older runners. */
export interface TransferReport {
  readonly encoding?: PageEncoding;
  readonly transport?: TransportReport;
  readonly connections?: LinkConnections;
  readonly path?: PathReport;
  /** Absent where it was not asked for, too. */
  readonly rdma?: RdmaReport;
  /** Absent with the direct engine. */
  readonly stream?: StreamReport;
}
