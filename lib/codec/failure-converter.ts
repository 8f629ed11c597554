/**
 * Temporal failure converter: moves message and stack into a payload, which the codec encrypts. It
 * is loaded by path, also in the workflow sandbox, so it must not import Node modules.
 */
import { DefaultFailureConverter } from '@temporalio/common';

/** Temporal's SDK requires this export name. */
export const failureConverter = new DefaultFailureConverter({ encodeCommonAttributes: true });
