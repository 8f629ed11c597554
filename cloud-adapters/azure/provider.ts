/** The Azure adapter. */
import type { AzureConfig } from '../../contracts/cloud/config.ts';
import type { Provider } from '../session.ts';
import type { Rate } from '../wrappers.ts';
import { azureClients, toCloudError } from './account.ts';
import { capture, open, write } from './disks.ts';
import { instanceTypes, preflight } from './preflight.ts';
import { owned, remove } from './resources.ts';
import {
  connect, describe, isolate, launch, prepare, readConsole, revoke, start, stop,
} from './vms.ts';

/** A page blob's request rate, and Resource Manager's token buckets. */
function rateOf(operation: string): Rate {
  if (!operation.includes('.')) return { perSecond: 500, burst: 100 };
  return /\.(get|list)$/.test(operation)
    ? { perSecond: 25, burst: 250 } : { perSecond: 10, burst: 200 };
}

export function azureProvider(config: AzureConfig): Provider {
  const clients = azureClients(config);
  return {
    toCloudError, rateOf,
    methods(session) {
      const azure = { ...clients, session };
      return {
        preflight: (vm) => preflight(azure, vm),
        instanceTypes: () => instanceTypes(azure),
        write: (request) => write(azure, request),
        capture: (vm, key) => capture(azure, vm, key),
        open: (point, since) => open(azure, point, since),
        isolate: (key) => isolate(azure, key),
        prepare: (request) => prepare(azure, request),
        launch: (vm) => launch(azure, vm),
        revoke: (vm) => revoke(azure, vm),
        connect: (vm) => connect(azure, vm),
        describe: (vm) => describe(azure, vm),
        console: (vm) => readConsole(azure, vm),
        stop: (vm, force) => stop(azure, vm, force),
        start: (vm) => start(azure, vm),
        owned: (run) => owned(azure, run),
        remove: (resource) => remove(azure, resource),
      };
    },
  };
}
