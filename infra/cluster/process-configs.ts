/**
 * The settings of each process, given its addresses and paths. `init`, `join` and the lab all start
 * from these, so that the demo shows what a user gets.
 */
import { join } from 'node:path';
import type { TemporalTarget } from '../../client/temporal/target.ts';
import type { TlsMaterial } from '../../lib/pki/certificates.ts';
import type { ClusterSettings, EndpointAddress } from '../../lib/rpc/authority-wire.ts';

const profile = 'production';

interface Process {
  readonly tls: TlsMaterial;
  readonly revokedPath: string;
  readonly metrics: EndpointAddress;
}

/** How a process reaches Temporal and the ledger. */
export interface ClientKeys {
  readonly temporal: TemporalTarget;
  readonly ledger: ClusterSettings['ledger'];
  readonly tls: TlsMaterial;
  readonly payloadKeysPath: string;
}

interface Host extends Process, ClientKeys {
  readonly name: string;
  readonly stateDir: string;
  readonly runtimeDir: string;
  readonly memoryDir: string;
  readonly images: string;
  readonly peer: EndpointAddress;
  readonly lanes: EndpointAddress;
  readonly bridge: string;
  readonly segment: string;
  readonly accelerator: 'kvm' | 'tcg';
  readonly uidBase: number;
  readonly edge: boolean;
  readonly qemu: {
    readonly command: readonly string[];
    readonly environment?: Readonly<Record<string, string>>;
  };
  readonly qemuImg: readonly string[];
}

export const hostSettings = ({ images, bridge, segment, edge, ...host }: Host): object => ({
  profile, ...host, imageDirectories: [images], vmBridge: bridge, segments: [segment],
  ...(edge && { edge }),
});

export const ledgerSettings = (
  ledger: Process & { readonly stateDir: string; readonly listen: EndpointAddress },
): object => ({ profile, ...ledger });

/** The API server decodes payloads for Temporal's UI, so the worker has no codec endpoint. */
export const controlSettings = (
  { stateDir, ...control }: Process & ClientKeys & { readonly stateDir: string },
): object => ({
  profile, ...control, codec: null, drillReportDir: join(stateDir, 'drills'),
});

interface EmbeddedTemporal {
  /** Selects Temporal's development server. */
  readonly temporalPath: string | null;
  readonly databasePath: string;
  readonly namespace: string;
  readonly port: number;
  readonly uiPort: number;
  readonly front: Omit<Process, 'metrics'> & { readonly listen: EndpointAddress };
}

export const temporalSettings = ({ temporalPath, ...temporal }: EmbeddedTemporal): object =>
  ({ ...(temporalPath !== null && { temporalPath }), ...temporal, codecEndpoint: null });
