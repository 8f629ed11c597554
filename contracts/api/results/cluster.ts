/** Results about the ledger, edge hosts and functions. */
import { z } from 'zod';
import { optional } from '../requests.ts';
import { amount, count, listOf, named, text, truth } from './fields.ts';

const members = listOf('LedgerMember', {
  id: count, name: text, address: text, role: text, decides: truth, behind: count,
  silentForMs: amount,
});

export const ledgerGroup = named('LedgerGroup',
  { members, wanted: z.array(count).nullish(), alone: truth.optional() });

export const ledgerRestore = named('LedgerRestore', {
  restore: z.object({ cause: text, sinceMs: amount, noticedBy: text.nullable() }).nullable(),
  awaitedHosts: z.array(text),
  held: listOf('HeldVm', { vm: text, waitsFor: z.array(text), conflict: text.nullable() }),
});

export const ownerProof = named('OwnerProof', {
  vm: text, owner: text.nullable(), epoch: count,
  ...optional({
    digest: text, index: count, line: count.nullable(),
    tenure: z.object({ line: count, atMs: amount }).nullable(),
    lease: z.object({ ageMs: amount, outAfterMs: amount }).nullable(),
    group: z.object({ term: count, index: count, members }).nullable(),
    outcome: z.object({
      sequence: count, result: text,
      request: z.object({ client: amount, number: amount, operation: text }),
      signatures: listOf('SiteSignature', { member: count, signature: text }),
    }).nullable(),
  }),
});

export const edgeReport = named('EdgeReport', {
  host: text, state: text, silentForMs: amount, vmCount: count, reportedAtMs: amount.nullable(),
  clockOffsetMs: amount, usage: z.record(text, amount), droppedEventCount: count,
  events: listOf('EdgeEvent',
    { sequence: count, atMs: amount, kind: text, vm: text.nullable(), text }),
  pending: listOf('EdgeCommand', {
    index: count, sinceMs: amount, command: text, vm: text,
    failure: z.object({ code: text, detail: text }).optional(),
  }),
});

export const invocation = named('Invocation', {
  host: text, name: text, exitCode: count.nullable(), problem: text.nullable(), stdout: text,
  stderr: text, fuelUsed: amount.nullable(), durationMs: amount,
});
