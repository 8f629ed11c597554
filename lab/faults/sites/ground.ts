/**
 * Four sites and one guest that goes from one to the other: who has it, who is where, and how each
 * victim is found. What is done to whom is harm.ts's, when and why run.ts's.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../../contracts/failures.ts';
import type { FaultPoint } from '../../../contracts/fault-points.ts';
import { hostName, requestId } from '../../../contracts/identity.ts';
import type { RequestId, SiteName, SiteVm } from '../../../contracts/identity.ts';
import { defaultPolicy } from '../../../contracts/migration.ts';
import type { MigrateVmInput } from '../../../contracts/migration.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { armFaultPoint } from '../../../client/fault-points-client.ts';
import type { ArmedPoint } from '../../../client/fault-points-client.ts';
import { runLifecycle } from '../../../client/temporal/lifecycle.ts';
import { migrationOutcome, startMigration } from '../../../client/temporal/migration.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { faultSocketOf, credentialsOf } from '../../compose.ts';
import { RemoteSites } from '../../remote-sites.ts';
import type { LargeSite } from '../../remote-sites.ts';
import type { Lab } from '../../lab.ts';
import type { LabHost } from '../../network/plan.ts';
import type { SiteDistance } from '../../network/site-links.ts';
import { labPorts } from '../../ports.ts';
import { holderOf } from '../cells.ts';
import { ProcessClock } from '../inject/clocks.ts';
import { closeLater, greet, guestDiskBytes, guestOf } from '../guests.ts';
import type { CampaignGuest } from '../guests.ts';
import { pathsOn, remainsOn, twiceOn } from '../traces.ts';
import { within } from '../waiting.ts';
import { vmmPidIn } from '../watch.ts';
import type { SiteVictim } from './cells.ts';

const guestName = 'roamer';
const guestOctet = 50;
/** A guest that has come to rest is moved again. */
const restMsMax = 60_000;
/** A ledger that stands says nothing. */
const answerMsMax = 5_000;

/** A site, and its host that has the VM or is to get it. */
export interface Side {
  readonly site: LargeSite;
  readonly host: LabHost;
}
export interface Sides {
  readonly source: Side;
  readonly target: Side;
}

/** Its owner runs it, by the ledger's word. */
export const isRunning = ({ phase, lastStarted, epoch }: VmEntry): boolean =>
  phase === 'owned' && lastStarted === epoch;

export class SitesGround {
  readonly sites: RemoteSites;
  guest: CampaignGuest;
  readonly #clocks: ReadonlyMap<string, ProcessClock>;
  #requests = 0;

  private constructor(
    sites: RemoteSites, guest: CampaignGuest, clocks: ReadonlyMap<string, ProcessClock>,
  ) {
    this.sites = sites;
    this.guest = guest;
    this.#clocks = clocks;
  }

  /** Made at the first site, as one that the second one may take over. */
  static async raise(
    distance: SiteDistance, onLab: (lab: Lab) => void, tell: (what: string) => void,
  ): Promise<SitesGround> {
    const clocks = new Map<string, ProcessClock>();
    const sites = await RemoteSites.raise({
      distance, onLab,
      volumes: [{ name: guestName, vm: guestName, sizeBytes: guestDiskBytes }],
      environmentOf: (lab, process) => {
        const clock = new ProcessClock(lab, process);
        clocks.set(`${lab.id} ${process}`, clock);
        return clock.environment;
      },
    });
    try {
      tell('booting a guest');
      return new SitesGround(sites, await makeGuest(sites), clocks);
    } catch (error) {
      await sites.lower();
      throw error;
    }
  }

  async lower(): Promise<void> {
    await this.guest.outside.close();
    await this.sites.lower();
    for (const { client } of this.sites.large) closeLater(client);
  }

  freshRequest(): RequestId {
    this.#requests += 1;
    return requestId(`s${this.#requests}`);
  }

  /** Null while its ledger does not answer, or does not know it. */
  entryAt({ ledger }: LargeSite): Promise<VmEntry | null> {
    return within(ledger.readVm(this.guest.vm), answerMsMax);
  }

  /** Where the VM runs by the word of both ledgers; null while that is not one place. */
  async whereRuns(): Promise<(Side & { readonly entry: VmEntry }) | null> {
    const entries = await Promise.all(this.sites.large.map(async (site) =>
      ({ site, entry: await this.entryAt(site) })));
    const owners = entries.flatMap(({ site, entry }) =>
      (entry === null || entry.owner === null ? [] : [{ site, entry }]));
    const [found] = owners;
    if (found === undefined || owners.length > 1 || !isRunning(found.entry)
      || entries.some(({ entry }) => entry === null)) return null;
    const host = found.site.lab.plan.hosts.find(({ name }) => name === found.entry.owner);
    return host === undefined ? null : { ...found, host };
  }

  /** Failure: internal when the VM does not come to rest. */
  async sides(): Promise<Sides> {
    const source = await pollUntil(() => this.whereRuns(), { timeoutMs: restMsMax });
    const site = this.sites.large.find((one) => one !== source?.site);
    if (source === null || site === undefined) {
      throw new CodedError('internal', `${this.guest.vm} is at no one site`);
    }
    return { source, target: { site, host: site.lab.host(1) } };
  }

  /** Begins a live move; the answer waits for its end. */
  async beginMove({ source, target }: Sides) {
    const input: MigrateVmInput = {
      version: 1, vm: this.guest.vm, target: hostName(target.host.name),
      request: this.freshRequest(),
      far: {
        site: target.site.name, address: target.host.migrationAddress, port: labPorts.peer },
      policy: { ...defaultPolicy, deadlineMs: 120_000 },
    };
    const { client } = source.site;
    const { migration } = await startMigration(client, input);
    return () => migrationOutcome(client, migration);
  }

  /** Takes the VM to a site where it is not. Failure: internal. */
  async bringTo(name: SiteName): Promise<Sides> {
    const sides = await this.sides();
    if (sides.source.site.name === name) return sides;
    const outcome = await (await this.beginMove(sides))();
    if (outcome.kind !== 'completed') {
      throw new CodedError('internal', `not brought to ${name}: ${JSON.stringify(outcome)}`);
    }
    return await this.sides();
  }

  /** Arms a point of the process that comes there. */
  arm(point: FaultPoint, { source, target }: Sides): Promise<ArmedPoint> {
    const holder = holderOf(point);
    const { site: { lab }, host } = holder === 'target-runner' ? target : source;
    const name = holder === 'control-worker' ? 'control' : `host-${host.name}`;
    return armFaultPoint({
      socketPath: faultSocketOf(lab, name), point, vm: this.guest.vm,
      ...credentialsOf(lab, { role: 'lab', name: 'faults' }),
    });
  }

  /** The process that a victim is; null for a VMM, a host or a site. Failure: internal. */
  async processOf(victim: SiteVictim, sides: Sides): Promise<{
    readonly lab: Lab; readonly name: string;
  } | null> {
    if (victim === 'other-voice') {
      const [name = ''] = this.sites.voiceNamesOf('c' as SiteName);
      return { lab: this.sites.middle, name };
    }
    const { site, host } = sideOf(victim, sides);
    const { lab } = site;
    if (victim.endsWith('-runner')) return { lab, name: `host-${host.name}` };
    if (victim.endsWith('-ledger')) {
      const group = await site.ledger.readGroup();
      const decider = group?.members.find(({ decides }) => decides);
      if (decider !== undefined) return { lab, name: decider.name };
      throw new CodedError('internal', `nobody decides at ${site.name}`);
    }
    return victim.endsWith('-voice') ? { lab, name: this.#speakerAt(site) } : null;
  }

  /** Which machine speaks for a site: the last one to say so. */
  #speakerAt({ name, lab }: LargeSite): string {
    const said = this.sites.voiceNamesOf(name).flatMap((process) => {
      const line = lab.started(process).log().split('\n')
        .findLast((one) => one.includes('"this machine speaks for the site"'));
      if (line === undefined) return [];
      return [{ process, at: (JSON.parse(line) as { time: string }).time }];
    });
    const [last] = said.toSorted((a, b) => b.at.localeCompare(a.at));
    if (last === undefined) throw new CodedError('internal', `nobody speaks for ${name}`);
    return last.process;
  }

  clockOf({ lab, name }: { readonly lab: Lab; readonly name: string }): ProcessClock {
    const clock = this.#clocks.get(`${lab.id} ${name}`);
    if (clock === undefined) throw new CodedError('internal', `${name} has no clock of its own`);
    return clock;
  }

  vmmPidAt({ site: { lab }, host }: Side): number | null {
    return vmmPidIn(pathsOn({ lab, host, vm: this.guest.vm }).guardFile);
  }

  /** What lies or runs of the VM where it is not, and what it has twice where it is. */
  async orphansBut(owner: string): Promise<string[]> {
    const places = this.sites.large.flatMap(({ lab }) =>
      lab.plan.hosts.map((host) => ({ lab, host, vm: this.guest.vm })));
    return (await Promise.all(places.map(async (at) =>
      (at.host.name === owner ? twiceOn(at) : await remainsOn(at))))).flat();
  }

  /** The same guest after another boot. */
  async greetAnew(): Promise<void> {
    await this.guest.outside.close();
    const outside = await greet(this.sites.middle, this.guest.address);
    this.guest = { ...this.guest, outside };
  }
}

export const sideOf = (victim: SiteVictim, { source, target }: Sides): Side =>
  (victim.startsWith('target') ? target : source);

async function makeGuest(sites: RemoteSites): Promise<CampaignGuest> {
  const [home, other] = sites.large;
  const guestAt = ({ image }: LargeSite) => guestOf({
    name: guestName, octet: guestOctet, volume: guestName, failover: 'automatic', image });
  const { spec, ...guest } = guestAt(home);
  const input = {
    version: 1, host: hostName(home.lab.host(1).name), request: requestId('made'), start: true,
    spec, recovery: [other.name],
  } as const;
  // The sites agree on their first primary meanwhile.
  await sleep(1_000);
  const { outcome } = await runLifecycle(home.client, { step: 'create', input });
  if (outcome.kind !== 'completed') {
    throw new CodedError('vm/start-failed', JSON.stringify(outcome).slice(0, 400));
  }
  const of = `${home.name}/${guest.vm}` as SiteVm;
  const [verdict] = await other.ledger.propose([
    { kind: 'expect', vm: guest.vm, of, spec: guestAt(other).spec }]);
  if (verdict?.accepted !== true) {
    throw new CodedError('internal', `not expected: ${JSON.stringify(verdict)}`);
  }
  return { ...guest, outside: await greet(sites.middle, guest.address) };
}
