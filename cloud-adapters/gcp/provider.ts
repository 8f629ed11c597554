/** The GCP adapter. */
import type { GcpConfig } from '../../contracts/cloud/config.ts';
import type { Provider } from '../session.ts';
import type { Rate } from '../wrappers.ts';
import { gcpClients, toCloudError } from './account.ts';
import { capture, open } from './export.ts';
import {
  connect, describe, launch, prepare, readConsole, revoke, start, stop,
} from './instances.ts';
import { isolate } from './network.ts';
import { instanceTypes, preflight } from './preflight.ts';
import { owned, remove } from './resources.ts';
import { write } from './upload.ts';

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
        preflight: (vm) => preflight(gcp, vm),
        instanceTypes: () => instanceTypes(gcp),
        write: (request) => write(gcp, request),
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
        owned: (run) => owned(gcp, run),
        remove: (resource) => remove(gcp, resource),
      };
    },
  };
}
