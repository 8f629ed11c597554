/** A workflow interceptor for simulated days: no real heartbeat can keep up with a skipped clock. */
import type { WorkflowInterceptors } from '@temporalio/workflow';

export const interceptors = (): WorkflowInterceptors => ({
  outbound: [{
    scheduleActivity: ({ options: { heartbeatTimeout: _, ...options }, ...input }, next) =>
      next({ ...input, options }),
  }],
});
