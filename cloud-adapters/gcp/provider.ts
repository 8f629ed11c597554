/** The GCP adapter. */
import type { GcpConfig } from '../../contracts/cloud/config.ts';
import type { Provider } from '../session.ts';
import type { Rate } from '../wrappers.ts';
import { gcpClients } from './account.ts';
import { claim, holder, unclaim } from './claims.ts';
import { toCloudError } from './errors.ts';
import { open } from './export/reader.ts';
import { capture } from './export/capture.ts';
import {
  connect, describe, launch, prepare, readConsole, revoke, start, stop,
} from './instances.ts';
import { describeType, instanceTypes } from './machine-types.ts';
import { isolate } from './network.ts';
import { preflight } from './preflight.ts';
import { probes } from './probes.ts';
import { owned, remove, removeTogether, unproven } from './resources.ts';
import { discardWrite, write } from './upload.ts';

/** A bucket's initial write rate, and Compute Engine's smallest usual quota of 1,500 a minute. */
const rateOf = (operation: string): Rate => (operation.startsWith('objects.')
  ? { perSecond: 1_000, burst: 100 } : { perSecond: 25, burst: 100 });

export function gcpProvider(config: GcpConfig): Provider {
  const clients = gcpClients(config);
  return {
    toCloudError, rateOf,
    methods(session) {
      const gcp = { ...clients, session };
      return {
        preflight: (vm, purpose = 'move-in', others = []) =>
          preflight(gcp, purpose, vm === undefined ? others : [vm, ...others]),
        instanceTypes: () => instanceTypes(gcp),
        describeType: (name) => describeType(gcp, name),
        probes: () => probes(gcp),
        write: (request) => write(gcp, request),
        discardWrite: (key, parent) => discardWrite(gcp, key, parent),
        capture: (vm, key) => capture(gcp, vm, key),
        open: (point, since) => open(gcp, point, since),
        isolate: (key) => isolate(gcp, key),
        prepare: (request) => prepare(gcp, request),
        launch: (vm) => launch(gcp, vm),
        revoke: (vm) => revoke(gcp, vm),
        connect: (vm) => connect(gcp, vm),
        describe: (vm) => describe(gcp, vm),
        console: (vm) => readConsole(gcp, vm),
        stop: (vm) => stop(gcp, vm),
        start: (vm) => start(gcp, vm),
        claim: (vm, cluster) => claim(gcp, vm, cluster),
        unclaim: (vm, cluster) => unclaim(gcp, vm, cluster),
        holder: (vm) => holder(gcp, vm),
        owned: (run) => owned(gcp, run),
        unproven: (run) => unproven(gcp, run),
        remove: (resource) => remove(gcp, resource),
        removeTogether: (points) => removeTogether(gcp, points),
      };
    },
  };
}
