/**
 * Replay of runs from before the patch `longMigrations`, which kept their history below 150 events
 * by leaving work out. This file goes with that patch.
 */
import { patched, workflowInfo } from '@temporalio/workflow';
import { limits } from '../../contracts/limits.ts';
import { patches } from '../patches.ts';

const hasRoom = (eventCount: number): boolean =>
  workflowInfo().historyLength < limits.migrationHistoryEventsMax - eventCount;

export const mayPollWithinLimit = (pollCount: number): boolean => pollCount < 4 && hasRoom(80);

export const mayNotifyWithinLimit = (): boolean => hasRoom(56);

export const mayRetryWithinLimit = (): boolean =>
  (!patched(patches.attemptsFitHistory) || hasRoom(56))
  && (hasRoom(62) || !patched(patches.carriesOn));
