/** Answers an operator's direct reads, with the same data as the reading activities. */
import { listImagesIn } from '../../client/vm-import/images.ts';
import type { HostRead, HostReadAnswers } from '../../contracts/status/host-reads.ts';
import { askForAddresses, askForCardAddresses } from './connectivity/guest-addresses.ts';
import type { HostFunctions } from './functions/host-functions.ts';
import { measureResources } from './health/resources.ts';
import type { HostContext } from './host-context.ts';
import { readLogs } from './vm/vm-console.ts';

export function answerRead(
  context: HostContext, functions: HostFunctions, query: HostRead,
): Promise<HostReadAnswers[HostRead['kind']]> {
  if (query.kind === 'logs') return readLogs(context, query.vm);
  if (query.kind === 'addresses') return askForAddresses(context.hypervisor, query.vm);
  if (query.kind === 'cardAddresses') return askForCardAddresses(context.hypervisor, query.vms);
  if (query.kind === 'resources') return measureResources(context.config);
  if (query.kind === 'images') return listImagesIn(context.config.imageDirectories);
  if (query.kind === 'functions') return functions.operations.listFunctions();
  return context.forecasts.activities().readHistory(query);
}
