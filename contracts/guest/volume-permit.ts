/** Permits, by which a volume's gate admits hosts (docs/operations/shared-volumes.md). */
import type { VmName } from '../identity.ts';

/** VMs in one request for permits. */
export const permitQueryCountMax = 256;

export interface VolumePermit {
  readonly vm: VmName;
  /** Changes whenever the permitted hosts or the epoch do. */
  readonly revision: string;
  /** As the gate reads it. It is no secret: it serves only the hosts that it names. */
  readonly text: string;
}

export interface PermitQuery {
  readonly vm: VmName;
  /** The revision that the caller already has. */
  readonly known: string | null;
}
