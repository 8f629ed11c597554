/** Keeps the gates of this host's shared volumes supplied with permits. */
import type { Logger } from 'pino';
import { Gauge, type Registry } from 'prom-client';
import { sharedDisks } from '../../../contracts/runner.ts';
import { PermitCourier, type CourierOptions, type UsedVolume } from '../../gates/permit-courier.ts';
import type { VolumeCredentials } from '../../gates/volume-gate.ts';
import { VolumeGates } from '../../gates/volume-gates.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import { listVmDirectories } from '../../hypervisor/vm-directory.ts';

const permitsEveryMs = 2_000;

export interface VolumeAccess {
  readonly gates: VolumeGates;
  readonly courier: PermitCourier;
}

export function openVolumeAccess(options: VolumeCredentials & {
  readonly ledger: CourierOptions['ledger']; readonly hypervisor: Pick<Hypervisor, 'spec'>;
  readonly vmsDirectory: string; readonly log: Logger;
}): VolumeAccess {
  const { ledger, hypervisor, vmsDirectory, log } = options;
  const volumes = async (): Promise<readonly UsedVolume[]> => {
    const used: UsedVolume[] = [];
    for (const vm of await listVmDirectories(vmsDirectory)) {
      // A VM that is being created or deleted has no spec.
      const spec = await hypervisor.spec(vm).catch(() => null);
      if (spec !== null) used.push(...sharedDisks(spec).map(({ volume }) => ({ vm, volume })));
    }
    return used;
  };
  const gates = new VolumeGates(options, log);
  const courier = new PermitCourier({ ledger, gates, volumes, log });
  courier.start(permitsEveryMs);
  return { gates, courier };
}

export function registerVolumeMetrics(registry: Registry, { courier }: VolumeAccess): void {
  new Gauge({
    name: 'novacron_volume_permits_unconfirmed', registers: [registry],
    help: 'Shared volumes of this host whose gate is not known to enforce the newest permit',
    collect() { this.set(courier.unconfirmedCount); },
  });
}
