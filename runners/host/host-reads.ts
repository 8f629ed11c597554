/** Answers an operator's direct reads, with the same data as the reading activities. */
import type { HostRead, HostReadAnswers } from '../../contracts/status/host-reads.ts';
import type { HostFunctions } from './functions/host-functions.ts';
import type { HostContext } from './host-context.ts';
import { readLogs } from './vm/vm-console.ts';

export function answerRead(
  context: HostContext, functions: HostFunctions, query: HostRead,
): Promise<HostReadAnswers[HostRead['kind']]> {
  if (query.kind === 'logs') return readLogs(context, query.vm);
  if (query.kind === 'functions') return functions.operations.listFunctions();
  return context.forecasts.activities().readHistory(query);
}
