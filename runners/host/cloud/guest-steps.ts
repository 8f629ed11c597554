/** Inspects and prepares a guest for a cloud, by running guest.sh through its guest agent. */
import { readFile } from 'node:fs/promises';
import { z } from 'zod';
import type { Steps } from '../../../activities/host-activities.ts';
import type { GuestActivities } from '../../../contracts/cloud/activities.ts';
import { guestFacts } from '../../../contracts/cloud/guest.ts';
import type { GuestFacts } from '../../../contracts/cloud/guest.ts';
import { cloudTraits } from '../../../contracts/cloud/traits.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';

type Agent = Pick<Hypervisor, 'askAgent'>;

/** Building an initramfs takes minutes on a slow guest. */
const scriptMsMax = 30 * 60_000;
const answerMsMax = 60_000;
const base64 = z.base64().default('').transform((text) => Buffer.from(text, 'base64').toString());
const execStatus = z.object({
  'exited': z.boolean(), 'exitcode': z.int().optional(), 'out-data': base64, 'err-data': base64,
});

/** The guest is prepared for all providers at once: it cannot be reached once it is in a cloud. */
const driversOf = (kind: 'diskDrivers' | 'networkDrivers'): string =>
  [...new Set(Object.values(cloudTraits).flatMap((traits) => traits[kind]))].join(' ');

async function runScript(
  agent: Agent, vm: VmName, mode: 'inspect' | 'prepare', signal: AbortSignal,
): Promise<string> {
  const script = await readFile(scriptPath('runners/host/cloud/guest.sh'), 'utf8');
  const arg =
    ['-c', script, 'guest.sh', mode, driversOf('diskDrivers'), driversOf('networkDrivers')];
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
  throw new CodedError('cloud/guest', `could not ${mode} ${vm}: ${reason}`);
}

/** Parses the output of `guest.sh inspect`, which comes from an untrusted guest. */
export function parseGuestFacts(output: string): GuestFacts {
  const all = (key: string): string[] => output.split('\n')
    .filter((line) => line.startsWith(`${key} `)).slice(0, 16)
    .map((line) => line.slice(key.length + 1, 200));
  const holds = (fact: string): boolean => all('true').includes(fact);
  return guestFacts.parse({
    kernel: all('kernel')[0] ?? 'unknown', drivers: all('driver'), bootDrivers: all('bootDriver'),
    devicePaths: all('devicePath'), hasSerialConsole: holds('has_serial_console'),
    hasFallbackLoader: holds('has_fallback_loader'), hasDhcp: holds('has_dhcp'),
    keepsIdentity: holds('keeps_identity'), hasHealthUnit: holds('has_health_unit'),
  });
}

export const guestSteps = (agent: Agent): Steps<GuestActivities> => ({
  inspectGuest: async ({ vm }, { signal }) =>
    parseGuestFacts(await runScript(agent, vm, 'inspect', signal)),
  prepareGuest: async ({ vm }, { signal }) => void await runScript(agent, vm, 'prepare', signal),
});
