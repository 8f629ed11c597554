/**
 * What a move tells the evacuation that began it, so that the next one begins in time: a link that
 * waits for somebody to get ready is time lost. Left out where the history has no room for it; an
 * evacuation that is gone does not need to know.
 */
import { getExternalWorkflowHandle, patched, workflowInfo } from '@temporalio/workflow';
import { evacuationMessages } from '../../contracts/evacuation.ts';
import type { VmName } from '../../contracts/identity.ts';
import { patches } from '../patches.ts';
import { attemptFits } from '../policy/history-budget.ts';

function parentToNotify(patch: string): string | null {
  const { parent, historyLength } = workflowInfo();
  return parent !== undefined && attemptFits(historyLength) && patched(patch)
    ? parent.workflowId : null;
}

const tell = (evacuation: string, word: string, vm: VmName): void =>
  void getExternalWorkflowHandle(evacuation).signal(word, vm).catch(() => undefined);

/** The VM runs at its target: 7 events. */
export function notifySwitchover(vm: VmName): void {
  const evacuation = parentToNotify(patches.tellsHandOver);
  if (evacuation !== null) tell(evacuation, evacuationMessages.handedOver, vm);
}

/** It is about to, as `isNear` answers when it is so: 13 events. */
export async function notifyEnding(vm: VmName, isNear: () => Promise<boolean>): Promise<void> {
  const evacuation = parentToNotify(patches.tellsEnding);
  if (evacuation !== null && await isNear()) tell(evacuation, evacuationMessages.ending, vm);
}
