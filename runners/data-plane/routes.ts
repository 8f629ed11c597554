/** The target, transport and certificates of a migration's lanes. */
import type { Transport } from '../../contracts/migration/transport.ts';

/** Certificate files of this host and what it trusts, PEM; read as a listener or session opens. */
export interface LaneTls {
  readonly certPath: string;
  readonly keyPath: string;
  readonly caPath: string;
  /** Serial numbers of revoked certificates, hex as openssl prints them. */
  readonly revokedSerials: readonly string[];
}

export interface LaneRoute {
  readonly target: { readonly address: string; readonly port: number; readonly identity: string };
  /** Absent: TCP. */
  readonly transport?: Transport;
  /** False: each TCP lane uses exactly one connection. */
  readonly bundles?: boolean;
  readonly tls: LaneTls;
}
