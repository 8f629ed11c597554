/** The guest of a move: judged through its agent, by its last inspection, or else on a copy. */
import { patched } from '@temporalio/workflow';
import type { Firmware } from '../../contracts/cloud/adapter.ts';
import { guestProblems, lastingProblems } from '../../contracts/cloud/guest.ts';
import type { GuestFacts, GuestMode, GuestTarget } from '../../contracts/cloud/guest.ts';
import type { CloudMovePlan } from '../../contracts/cloud/move.ts';
import { isCloudName, providerOf, type Place } from '../../contracts/cloud/places.ts';
import { failureReport } from '../../contracts/failures.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import type { PointSource } from '../../contracts/recovery/restore.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { codedFailure, failureOf } from '../failure-of.ts';
import { patches } from '../patches.ts';
import { cloudSteps, firstCloudSteps, sourceHostSteps } from './steps.ts';

type GuestPlan =
  Pick<CloudMovePlan, 'guest' | 'guestCopy' | 'guestChanges' | 'notes' | 'obstacles'>;

const targetOf = (to: Place): GuestTarget => (isCloudName(to) ? providerOf(to) : 'host');
const firmwareIn = ({ boot }: VmSpec): Firmware => (boot.kind === 'disk' ? boot.firmware : 'bios');
const refusals = (problems: readonly string[]) =>
  (problems.length === 0 ? [] : [failureReport('cloud/guest', problems.join('; '))]);

export function requireFit(guest: GuestFacts, to: Place, spec: VmSpec): void {
  const problems = guestProblems(guest, targetOf(to), firmwareIn(spec));
  if (problems.length > 0) throw codedFailure('cloud/guest', problems.join('; '));
}

export const uncheckedNote = (reason: string): string =>
  `the guest was not inspected, so check its disks and network: ${reason}`;

/** A VM that comes back to the hardware of its own spec needs no check. */
function mayBeNewToHosts({ spec, cloud }: VmEntry, mode: GuestMode): boolean {
  // The spec that an adoption makes has none of these.
  const isFromHost = spec.guestAgent === true || spec.disks.some((disk) => disk.sourceImage)
    || spec.boot.kind !== 'disk' || spec.boot.cloudInitUserData !== null;
  const wasTrusted = cloud?.run !== null && cloud?.guest === null;
  return !isFromHost && (mode === 'prepare' || !wasTrusted);
}

/** Returns the reason if only a copy can tell. */
async function findFacts({ vm, spec, owner, cloud }: VmEntry): Promise<GuestFacts | string> {
  if (owner === null) return cloud?.guest ?? 'in a cloud';
  if (spec.guestAgent !== true) return 'without guestAgent in its spec';
  return sourceHostSteps(owner).inspectGuest({ vm }).catch((error: unknown) => {
    const { code, detail } = failureOf(error);
    if (code !== 'vm/agent' || !patched(patches.inspectsGuestCopies)) throw error;
    return `through its agent (${detail})`;
  });
}

/** Returns the reason if no helper guest can run. */
async function planCopy(mode: 'check' | 'prepare'): Promise<Partial<GuestPlan> | string> {
  if (!patched(patches.inspectsGuestCopies)) return 'an older release began this move';
  return await firstCloudSteps.findHelperObstacle({})
    ?? { guestCopy: mode === 'check' ? 'inspect' : 'prepare' };
}

export async function planGuest(entry: VmEntry, to: Place, mode: GuestMode): Promise<GuestPlan> {
  const known = { guest: entry.cloud?.guest ?? null, guestChanges: [], notes: [], obstacles: [] };
  if (mode === 'trust') return known;
  if (!isCloudName(to)) {
    const copy = mayBeNewToHosts(entry, mode) ? await planCopy(mode) : {};
    return { ...known, ...(typeof copy === 'string' ? { notes: [uncheckedNote(copy)] } : copy) };
  }
  const copyOrRefuse = async (refusal: string): Promise<GuestPlan> => {
    const copy = await planCopy(mode);
    return { ...known,
      ...(typeof copy === 'string' ? { obstacles: refusals([refusal, copy]) } : copy) };
  };
  const guest = await findFacts(entry);
  if (typeof guest === 'string') return copyOrRefuse(`${entry.vm} cannot be inspected ${guest}`);
  const problems = guestProblems(guest, providerOf(to), firmwareIn(entry.spec));
  if (mode === 'check' || problems.length === 0) {
    return { ...known, guest, obstacles: refusals(problems) };
  }
  if (entry.owner === null) return copyOrRefuse(problems.join('; '));
  // A guest that would be refused afterwards is not changed.
  const lasting =
    patched(patches.inspectsGuestCopies) ? lastingProblems(guest, providerOf(to)) : [];
  const guestChanges = problems.filter((problem) => !lasting.includes(problem));
  return { ...known, guest, guestChanges, obstacles: refusals(lasting) };
}

/** Carries out a plan's `guestCopy`. */
export class MovingGuest {
  /** With what the helper guest has found. */
  plan: CloudMovePlan;
  readonly #spec: VmSpec;
  readonly #run: string;

  constructor(plan: CloudMovePlan, spec: VmSpec, run: string) {
    [this.plan, this.#spec, this.#run] = [plan, spec, run];
  }

  /** While the source runs. A preparation is rehearsed, so that a refusal costs no downtime. */
  async checkFirst(point: PointSource): Promise<void> {
    const { to, notes, guestCopy: mode = 'inspect' } = this.plan;
    const guest = await cloudSteps.inspectCopy({ ...this.#copyOf(point), mode })
      .catch((error: unknown) => {
        const { code, detail } = failureOf(error);
        // Release 0.2.0 brought any guest to a host.
        if (code !== 'cloud/guest' || isCloudName(to) || mode === 'prepare') throw error;
        this.plan = { ...this.plan, notes: [...notes, uncheckedNote(detail)] };
        return null;
      });
    if (guest !== null) this.#accept(guest);
  }

  /** Returns the point that the target boots. */
  async prepareLast(last: PointSource): Promise<PointSource> {
    const { guest, point } = await cloudSteps.prepareCopy(this.#copyOf(last));
    this.#accept(guest);
    return point;
  }

  #copyOf(point: PointSource) {
    const hostMac = isCloudName(this.plan.to) ? undefined : this.#spec.nics[0]?.macAddress;
    return { point, run: this.#run, hostMac };
  }

  #accept(guest: GuestFacts): void {
    requireFit(guest, this.plan.to, this.#spec);
    this.plan = { ...this.plan, guest };
  }
}
