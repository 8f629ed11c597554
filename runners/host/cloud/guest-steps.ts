/** Inspects and prepares a guest for a cloud, by running guest.sh through its guest agent. */
import { z } from 'zod';
import type { Steps } from '../../../activities/host-activities.ts';
import type { GuestActivities } from '../../../contracts/cloud/activities.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import { guestScript, parseGuestFacts, scriptMsMax } from './guest-script.ts';

type Agent = Pick<Hypervisor, 'askAgent'>;

/** The script's answer to an agent that lacks the rights. */
const confinedExitCode = 77;
const answerMsMax = 60_000;
const base64 = z.base64().default('').transform((text) => Buffer.from(text, 'base64').toString());
const execStatus = z.object({
  'exited': z.boolean(), 'exitcode': z.int().optional(), 'out-data': base64, 'err-data': base64,
});

async function runScript(
  agent: Agent, vm: VmName, mode: 'inspect' | 'prepare', signal: AbortSignal,
): Promise<string> {
  const arg = ['-c', guestScript(), 'guest.sh', mode];
  const { pid } = await agent.askAgent(vm, 'guest-exec', {
    arguments: { 'path': '/bin/sh', arg, 'capture-output': true },
    reply: z.object({ pid: z.int() }), timeoutMs: answerMsMax,
  });
  const status = await pollUntil(async () => {
    const reply = await agent.askAgent(
      vm, 'guest-exec-status', { arguments: { pid }, reply: execStatus, timeoutMs: answerMsMax });
    return reply.exited && reply;
  }, { timeoutMs: scriptMsMax, intervalMs: 1_000, signal });
  if (status?.exitcode === 0) return status['out-data'];
  const reason = status === null ? 'it took too long'
    : status['err-data'].trim().slice(-300) || `exit code ${status.exitcode}`;
  throw new CodedError(status?.exitcode === confinedExitCode ? 'vm/agent' : 'cloud/guest',
    `could not ${mode} ${vm}: ${reason}`);
}

export const guestSteps = (agent: Agent): Steps<GuestActivities> => ({
  inspectGuest: async ({ vm }, { signal }) =>
    parseGuestFacts(await runScript(agent, vm, 'inspect', signal)),
  prepareGuest: async ({ vm }, { signal }) => void await runScript(agent, vm, 'prepare', signal),
});
