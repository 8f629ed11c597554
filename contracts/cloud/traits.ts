/** Each provider's fixed properties. */
import { gib, kib, mib } from '../units.ts';
import type { CloudTraits } from './adapter.ts';
import type { CloudProvider } from './config.ts';

const tib = 1024 * gib;

export const cloudTraits: Readonly<Record<CloudProvider, CloudTraits>> = {
  aws: {
    blockBytes: 512 * kib, diskUnitBytes: gib, diskBytesMax: 16 * tib,
    writeIntervalMsMin: 1_000, captureIntervalMsMin: 15_000, capturesDisksTogether: true,
    diskDrivers: ['nvme'], networkDrivers: ['ena'],
  },
  azure: {
    blockBytes: 512 * kib, diskUnitBytes: gib, diskBytesMax: 8 * tib - gib,
    writeIntervalMsMin: 1_000, captureIntervalMsMin: 43_000, capturesDisksTogether: false,
    diskDrivers: ['hv_vmbus', 'hv_storvsc', 'sd_mod'], networkDrivers: ['hv_netvsc'],
  },
  gcp: {
    blockBytes: 4 * mib, diskUnitBytes: gib, diskBytesMax: 2 * tib,
    writeIntervalMsMin: 1_000, captureIntervalMsMin: 600_000, capturesDisksTogether: false,
    diskDrivers: ['virtio_pci', 'virtio_scsi', 'sd_mod'], networkDrivers: ['virtio_net'],
  },
};
