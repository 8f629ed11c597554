/** A cancellation request does not reach the run that follows continue-as-new. */
import { CancellationScope, CancelledFailure, patched } from '@temporalio/workflow';
import { patches } from './patches.ts';

/** Call it before continuing: a request that came with the last event interrupted no wait. */
export function throwIfCancelled(): void {
  if (CancellationScope.current().consideredCancelled && patched(patches.keepsLateCancel)) {
    throw new CancelledFailure('cancelled');
  }
}
