/** The entry point of the cloud adapters. A provider's SDK is loaded on first use. */
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { CloudAdapter, WriteRequest } from '../contracts/cloud/adapter.ts';
import type { CloudConfig } from '../contracts/cloud/config.ts';
import { CloudError } from '../contracts/cloud/errors.ts';
import { cloudTraits } from '../contracts/cloud/traits.ts';
import { isCheckout } from '../lib/installation.ts';
import { roundUp } from './blocks.ts';
import { Session, findings } from './session.ts';
import type { Provider } from './session.ts';
import { checkDiskSize, checkDisks } from './shape.ts';
import { dryRun, rateLimited, retrying } from './wrappers.ts';
import type { Send } from './wrappers.ts';

export { minimalPolicy } from './policies.ts';
export { removeAll, sweep } from './sweep.ts';

async function loadProvider(config: CloudConfig): Promise<Provider> {
  try {
    switch (config.provider) {
      case 'aws': return (await import('./aws/provider.ts')).awsProvider(config);
      case 'azure': return (await import('./azure/provider.ts')).azureProvider(config);
      case 'gcp': return (await import('./gcp/provider.ts')).gcpProvider(config);
    }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_MODULE_NOT_FOUND') throw error;
    throw new CloudError('sdk-missing', `${(error as Error).message}. ${
      isCheckout ? 'Run `npm run setup`' : 'Install the package again'}, and restart the worker`);
  }
}

function checkWrite({ provider }: CloudConfig, { key, source, parent }: WriteRequest): void {
  checkDiskSize(provider, source.sizeBytes);
  const sizeBytes = roundUp(source.sizeBytes, cloudTraits[provider].diskUnitBytes);
  if (parent === undefined || (parent.sizeBytes === sizeBytes && parent.run === key.run)) return;
  throw new CloudError('rejected', `${parent.id} has another size or run: write a full copy`);
}

/** Keep the result: its rate limits cover all of its calls. */
export async function openCloud(config: CloudConfig): Promise<CloudAdapter> {
  const provider = await loadProvider(config);
  const send: Send = retrying(rateLimited((request) => request.send(), provider.rateOf));
  const adapter = (signal: AbortSignal): CloudAdapter => {
    // Each request in flight listens.
    setMaxListeners(0, signal);
    const lagMs = config.listingLagMs;
    const methods = provider.methods(new Session({ send, provider, signal, lagMs }));
    const readOnly = provider.methods(new Session({ send: dryRun(send), provider, signal, lagMs }));
    return {
      ...methods,
      provider: config.provider,
      withSignal: (next) => adapter(next as AbortSignal),
      awaitListings: () => sleep(lagMs, undefined, { signal }),
      preflight: async (vm, purpose = 'move-in', others = []) => [
        ...await findings(async () => vm && purpose !== 'move-out'
          && checkDisks(config.provider, vm)),
        ...await readOnly.preflight(vm, purpose, others),
      ],
      write: async (request) => {
        checkWrite(config, request);
        return await methods.write(request);
      },
    };
  };
  return adapter(new AbortController().signal);
}
