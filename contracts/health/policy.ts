/**
 * The `health` of a spec (docs/guides/health.md). A parsed value is valid input again. The schema
 * reads old logs, so it may only become more permissive.
 */
import { z } from 'zod';
import { countField, durationField } from '../input/fields.ts';
import { checkOf, liveCheckKinds } from './checks.ts';

/** Feature of a runner that checks its guests. */
export const healthFeature = 'guest-health';

const checkCountMax = 8;

/** What an incident may do about an unhealthy guest. */
export const runbookSteps = ['reboot', 'reset', 'migrate', 'restore'] as const;

const guestCheck = checkOf(liveCheckKinds);
export type GuestCheck = z.infer<typeof guestCheck>;

export const healthField = z.strictObject({
  checks: z.array(guestCheck, `a list of 1 to ${checkCountMax} checks, e.g. [{tcp: 5432}]`)
    .min(1).max(checkCountMax),
  interval: durationField(1_000, 3_600_000, '5s').default(5_000),
  /** Of one check. */
  timeout: durationField(100, 60_000, '2s').default(2_000),
  /** So many failures in a row make the VM unhealthy. */
  failures: countField(1, 1_000, 3).default(3),
  /** After a boot, failures do not count for this long, or until the checks have passed. */
  startDelay: durationField(0, 86_400_000, '5min').default(300_000),
  /** An incident tries each once, in this order (docs/guides/incidents.md). */
  runbook: z.array(z.enum(runbookSteps), 'a list of different steps, e.g. [reboot, restore]')
    .refine((steps) => new Set(steps).size === steps.length).default(['reboot']),
  /** `automatic`: after the loss of its host, the VM boots from its newest point unasked. */
  recover: z.enum(['approve', 'automatic']).default('approve'),
  /** A point that was older than this when the host was lost needs an approval all the same. */
  lossMax: durationField(1_000, 30 * 86_400_000, '10min').default(600_000),
}, { error: ({ code }) => (code === 'invalid_type'
  ? 'a group of keys, e.g. {checks: [{tcp: 5432}]}' : undefined) });
export type HealthPolicy = z.infer<typeof healthField>;

interface Checked {
  readonly health?: HealthPolicy | undefined;
  readonly guestAgent?: true | undefined;
  readonly nics?: readonly { readonly address?: string | undefined }[] | undefined;
}

/** The checks that could never run, by their index. */
export const unusableChecks = ({ health, guestAgent, nics = [] }: Checked, getsAddress = false) =>
  (health?.checks ?? []).flatMap(({ agent, address }, index): [number, string][] => {
    if (agent === true) return guestAgent ? [] : [[index, 'it needs `guestAgent: true`']];
    return getsAddress || address !== undefined || nics.some((nic) => nic.address) ? []
      : [[index, 'no network card has a static address; give the check an `address`']];
  });
