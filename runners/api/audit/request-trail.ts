/** The audit records of one request: its intent before it acts, then its end or its refusal. */
import { auditedFailure, auditedInput } from '../../../contracts/api/audit.ts';
import type { AuditOutcome, NewRecord } from '../../../contracts/api/audit.ts';
import type { LateEnd, Operation, Trail } from '../operation.ts';
import { statusOf } from '../problem.ts';
import type { Services } from '../services.ts';

type Action = Pick<Operation, 'id' | 'method' | 'access' | 'isUnaudited' | 'isLong'>;

export function trailsOf({ audit, log, limits }: Services): (row: Action, path: object) => Trail {
  let omittedCount = 0;
  return (row, path) => {
    const isChange = row.method !== 'GET' && row.access !== 'read' && !row.isUnaudited;
    const record: Omit<NewRecord, 'outcome'> =
      { via: 'api', actor: '', action: row.id, input: auditedInput(path) };
    let hasBegun = false;
    let lateEnd: Promise<LateEnd> | undefined;
    const write = (outcome: AuditOutcome, more?: Partial<NewRecord>): Promise<void> =>
      audit.appendSoon({ ...record, outcome, ...more })
        .catch((error: unknown) => log.error({ err: error, ...record, outcome }, 'audit failed'));
    return {
      note: (facts) => void Object.assign(record, facts),
      begin: async (input) => {
        if (!isChange || row.access === 'public') return;
        // Signing out needs no role, and must work even when its records would flood the log.
        if (row.access === 'self' && !limits.admitsRecord(record)) return;
        record.input = auditedInput(input);
        await audit.append({ ...record, outcome: 'requested' });
        hasBegun = true;
      },
      end: async (result) => {
        if (!hasBegun) return;
        const { workflowId } = result as { readonly workflowId?: string };
        await (row.isLong || lateEnd ? write('accepted', { workflowId }) : write('succeeded'));
        void lateEnd?.then((end) => write(end.outcome, end));
      },
      endLater: (ending) => { lateEnd = ending; },
      refusedBy: async (detail) => {
        if (hasBegun) await write('refused', { detail });
      },
      fail: async (failure) => {
        const status = statusOf(failure.code);
        if (!isChange && (status === 404 || status >= 500)) return;
        if (!hasBegun && !limits.admitsRecord(record)) {
          omittedCount += 1;
          return;
        }
        const omitted = omittedCount > 0 && { omittedCount };
        omittedCount = 0;
        await write(status >= 500 && hasBegun ? 'failed' : 'refused',
          { ...auditedFailure(failure), ...omitted });
      },
    };
  };
}
