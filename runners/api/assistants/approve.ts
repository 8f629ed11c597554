/**
 * Deciding on proposals. One compare-and-set chooses the approver. The operation then runs as that
 * approver's own request, under a request id that the proposal fixes, so a repeat starts nothing.
 */
import {
  approveProposal, getProposal, listProposals, rejectProposal,
} from '../../../client/operations/assistants/proposals.ts';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { evacuationOfRequest } from '../../../client/temporal/evacuation.ts';
import type { Proposal } from '../../../contracts/api/proposals.ts';
import type { OperationView } from '../../../contracts/api/resources.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { HostName } from '../../../contracts/identity.ts';
import { trailsOf } from '../audit/request-trail.ts';
import { serve, type Handler } from '../defined.ts';
import type { Call, Operation } from '../operation.ts';
import { decide, givenOf, perform, recordFailure, type Attempt } from '../perform.ts';
import { shownFailure, statusOf } from '../problem.ts';
import { findRun, idOfRun, viewOfRun } from '../workflow-runs.ts';
import { basisOf, changeOf } from './changes.ts';
import { changeProposal, readProposal, readProposals } from './records.ts';

type Step = Partial<Proposal> & Pick<Proposal, 'state'>;

const closed = ({ id, state, decidedBy, expiresAtMs }: Proposal): CodedError =>
  new CodedError('proposal/closed', decidedBy === undefined
    ? `${id} expired at ${new Date(expiresAtMs).toISOString()}`
    : `${decidedBy} has ${state === 'rejected' ? state : 'approved'} ${id}`);

const outdated = ({ input: { vm, host } }: Proposal): CodedError =>
  new CodedError('proposal/outdated',
    vm === undefined ? `${host} has other VMs by now` : `${vm} has moved or was replaced`);

const isOutdated = async (call: Call, { operation, input, basis }: Proposal): Promise<boolean> =>
  basisOf(await changeOf(operation)!.affected(call, input)) !== basis;

/** The proposer's own tokens and logins are the proposer. */
function refuseProposer({ services, principal }: Call, { proposedBy }: Proposal): void {
  const user = services.logins.userOf(principal);
  const isOwn = user === proposedBy || services.tokens.heldBy(proposedBy, services.now())
    .some(({ name }) => `token:${name}` === user);
  if (!isOwn) return;
  throw new CodedError('api/forbidden', `${proposedBy} has proposed it, so another identity must `
    + 'approve it, and not with a token that the proposer has made');
}

/** Records the decision. An approver may repeat it, to finish a start that was cut off. */
const settle = ({ services, principal }: Call, id: string, state: 'approved' | 'rejected') =>
  changeProposal(services, id, (one) => {
    const decidedBy = principal.name;
    if (one.state === 'pending') return { ...one, state, decidedBy, decidedAtMs: services.now() };
    const isSame = (one.state === 'rejected') === (state === 'rejected');
    if (one.decidedBy === decidedBy && isSame) return one;
    throw closed(one);
  });

/** A repeated drain would go on with VMs that it has left, even after it was cancelled. */
async function startedBefore(call: Call, { operation, input }: Proposal, request: string) {
  if (operation !== 'drainHost') return undefined;
  const run =
    await evacuationOfRequest(await call.backend.temporal(), input.host as HostName, request);
  return run && idOfRun(run);
}

async function start(call: Call, attempt: Attempt, proposal: Proposal): Promise<Step> {
  const { row } = attempt;
  const request = `proposal-${proposal.id}`;
  const earlier = await startedBefore(call, proposal, request);
  if (earlier !== undefined) return { state: 'started', operationId: earlier };
  if (call.services.now() >= proposal.expiresAtMs) {
    throw new CodedError('proposal/closed', `${proposal.id} has expired, and its start was never `
      + 'confirmed: see `novacron events` for whether it ran');
  }
  const run: Operation['run'] = async (own, input) => {
    // The name may have passed to another VM since the approval.
    const { entry } = own.resource;
    if (entry !== undefined && (entry.createdAtMs ?? 0) !== proposal.vmCreatedAtMs) {
      throw outdated(proposal);
    }
    // A drain that has not started has moved nothing, so any difference is news to the approver.
    if (row.id === 'drainHost' && await isOutdated(own, proposal)) throw outdated(proposal);
    return row.run(own, input);
  };
  try {
    const result = await perform({ ...attempt, row: { ...row, run } },
      { ...givenOf(row, proposal.input, 'the proposal'), request });
    return row.isLong ? { state: 'started', operationId: (result as OperationView).id }
      : { state: 'started', outcome: 'succeeded' };
  } catch (error) {
    const failure = await recordFailure(attempt, error);
    // After an outage, it may have started or not.
    if (statusOf(failure.code) >= 500) throw error;
    return { state: 'failed', failure: shownFailure(failure) };
  }
}

async function approve(call: Call, id: string, table: readonly Operation[]): Promise<Proposal> {
  const { services, http, principal } = call;
  const proposal = await readProposal(services, id);
  const { operation, input, proposedBy } = proposal;
  const row = table.find((one) => one.id === operation);
  if (row === undefined || changeOf(operation) === undefined) {
    throw new CodedError('api/unknown', `this API server is too old to run ${operation}`);
  }
  refuseProposer(call, proposal);
  const trail = trailsOf(services)(row, input);
  const { actor, address } = http.get('caller');
  trail.note({ actor, address, detail: `proposal ${id} of ${proposedBy}` });
  const attempt = { services, http, principal, row, trail };
  const check = () => decide(attempt, givenOf(row, input, 'the proposal').path);
  if (proposal.state === 'pending') {
    await check();
    // If another approver was first, that is why the VMs have moved.
    if (await isOutdated(call, proposal)
      && (await readProposal(services, id)).state === 'pending') {
      throw outdated(proposal);
    }
  }
  if ((await settle(call, id, 'approved')).state === 'approved') {
    // The key keeps a repeat on another server waiting while this one is at work.
    await services.idempotencyKeys.once({ actor: 'proposal', key: id, request: {} }, {
      check, start: async () => {
        const current = await readProposal(services, id);
        if (current.state !== 'approved') return id;
        const step = await start(call, attempt, current);
        await changeProposal(services, id, (one) => ({ ...one, ...step }));
        return id;
      },
    });
  }
  const ended = await readProposal(services, id);
  if (ended.failure === undefined) return ended;
  throw new CodedError(ended.failure.code as CodedError['code'], ended.failure.detail);
}

async function withOutcome(call: Call, proposal: Proposal): Promise<Proposal> {
  if (proposal.operationId === undefined) return proposal;
  try {
    const run = await findRun(call.backend, proposal.operationId);
    const { state, failure } = await viewOfRun(call, run, { withProgress: false });
    return { ...proposal, outcome: state, failure };
  } catch (error) {
    if (failureOfError(error).code === 'internal') throw error;
    return proposal;
  }
}

/** `table` is read on use, because these handlers are part of it. */
export const proposalHandlers = (table: () => readonly Operation[]): readonly Handler[] => [
  serve(listProposals, async ({ services, may }, { open }) => (await readProposals(services))
    .filter(({ project, state }) => may(project) && (!open || state === 'pending'))),
  serve(getProposal, async (call, { proposal }) =>
    withOutcome(call, await readProposal(call.services, proposal))),
  serve(approveProposal, async (call, { proposal }) =>
    withOutcome(call, await approve(call, proposal, table()))),
  serve(rejectProposal, (call, { proposal }) => settle(call, proposal, 'rejected')),
];
