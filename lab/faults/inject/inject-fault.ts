/**
 * The lab of a campaign: two hosts with the product, and guests that move between them. Knows how
 * each victim is found, hurt and brought back, as a system would do it; what is hurt when is
 * run.ts's.
 */
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Client } from '@temporalio/client';
import { CodedError } from '../../../contracts/failures.ts';
import { hostName, requestId } from '../../../contracts/identity.ts';
import type { Identity, RequestId, VmName } from '../../../contracts/identity.ts';
import type { LedgerKeeping } from '../../../contracts/ledger-group.ts';
import type { Ledger, VmEntry } from '../../../contracts/ownership.ts';
import { armFaultPoint } from '../../../client/fault-points-client.ts';
import type { ArmedPoint } from '../../../client/fault-points-client.ts';
import type { FaultPoint } from '../../../contracts/fault-points.ts';
import { runLifecycle } from '../../../client/temporal/lifecycle.ts';
import { pollUntil } from '../../../lib/poll.ts';
import {
  composeLab, connectLabLedger, connectLabTemporal, faultSocketOf, imageDirectory, credentialsOf,
} from '../../compose.ts';
import { placeGuestImage, systemQemuProgram } from '../../guest-image.ts';
import type { GuestImage } from '../../guest-image.ts';
import { Lab } from '../../lab.ts';
import { ledgerNames } from '../../ledger.ts';
import type { LabHost } from '../../network/plan.ts';
import { startWan } from '../../network/wan.ts';
import type { WanLink } from '../../network/wan.ts';
import { volumeProcesses } from '../../volumes.ts';
import type { LabVolume } from '../../volumes.ts';
import { holderOf } from '../cells.ts';
import type { GuestKind, Victim } from '../cells.ts';
import { Changes } from '../changes.ts';
import { ProcessClock, readsLabClock } from './clocks.ts';
import { closeLater, greet, guestDiskBytes, guestOf } from '../guests.ts';
import type { CampaignGuest } from '../guests.ts';
import { mountSmallDisks } from './small-disks.ts';
import { guardOf, memoryOn, parentOf, pathsOn } from '../traces.ts';
import { vmmPidIn } from '../watch.ts';

/** Guests on the volume server that a lab has room for. */
const sharedGuestsMax = 12;
/** A guest that was moved has to be at rest before it is moved again. */
const restMsMax = 20_000;

/** What faults of a sitting need of its lab. */
export interface ClusterNeeds {
  readonly smallDisks?: boolean;
  readonly ownClocks?: boolean;
  readonly sharedVolumes?: boolean;
  /** Members that keep the ledger. */
  readonly ledgerCount?: number;
  /** Between the two hosts; absent: a cable. */
  readonly wan?: WanLink;
  readonly baselines?: boolean;
  /** Hosts without huge pages, such as `h2`. */
  readonly smallPages?: string;
}

/** Processes of the lab by victim that are the same whichever way a guest moves. */
const processNames: Readonly<Partial<Record<Victim, readonly string[]>>> = {
  'control-worker': ['control'], temporal: ['temporal'],
  'volume-server': [volumeProcesses.daemon, volumeProcesses.gate],
};

/** Process of the lab that is a host's runner. */
const runnerOf = ({ name }: LabHost): string => `host-${name}`;

/** Volumes of guests that are still to be made. Pure. */
const volumesOf = (count: number): LabVolume[] => Array.from({ length: count }, (_, index) => ({
  name: `shared-${index + 1}`, vm: `sharer-${index + 1}`, sizeBytes: guestDiskBytes,
}));

/** The composed lab. Moves go from host 1 to host 2, until it is turned. */
export class Cluster {
  readonly lab: Lab;
  readonly client: Client;
  readonly ledger: Ledger & LedgerKeeping;
  readonly #image: GuestImage;
  readonly #clocks: ReadonlyMap<string, ProcessClock>;
  /** Those that no guest has had yet. */
  readonly #volumes: LabVolume[];
  readonly #openLedger: (identity?: Identity) => Ledger & LedgerKeeping;
  /** Process of the ledger that is hurt: the member that decides. */
  decider: string;
  #requests = 0;
  #isTurned = false;

  private constructor(fields: {
    readonly lab: Lab; readonly client: Client; readonly ledger: Ledger & LedgerKeeping;
    readonly image: GuestImage; readonly clocks: ReadonlyMap<string, ProcessClock>;
    readonly volumes: readonly LabVolume[];
    readonly openLedger: (identity?: Identity) => Ledger & LedgerKeeping;
    readonly decider: string;
  }) {
    this.lab = fields.lab;
    this.client = fields.client;
    this.ledger = fields.ledger;
    this.#image = fields.image;
    this.#clocks = fields.clocks;
    this.#volumes = [...fields.volumes];
    this.#openLedger = fields.openLedger;
    this.decider = fields.decider;
  }

  /**
   * `smallDisks`: hosts and ledger keep their things on file systems that can be filled.
   * `ownClocks`: the clocks of each of our processes can be set. `sharedVolumes`: there is
   * a volume server, with volumes for guests.
   */
  static async raise(
    onLab: (lab: Lab) => void,
    {
      smallDisks = false, ownClocks = false, sharedVolumes = false, ledgerCount = 1, wan,
      baselines = false, smallPages,
    }: ClusterNeeds = {},
  ): Promise<Cluster> {
    const lab = await Lab.raise({ hostCount: 2, ...(smallPages && { smallPages }) });
    onLab(lab);
    try {
      if (wan !== undefined) await startWan(lab, wan);
      if (smallDisks) await mountSmallDisks(lab, ledgerCount);
      const volumes = sharedVolumes ? volumesOf(sharedGuestsMax) : [];
      const image = placeGuestImage(imageDirectory(lab));
      const clocks = new Map<string, ProcessClock>();
      const services = await composeLab({
        lab, program: systemQemuProgram, volumes, ledgerCount, baselines,
        ...(ownClocks ? {
          environmentOf: (name) => {
            const clock = new ProcessClock(lab, name, { isHost: name.startsWith('host-') });
            clocks.set(name, clock);
            return clock.environment;
          },
        } : {}),
      });
      const openLedger = (identity?: Identity): Ledger & LedgerKeeping =>
        connectLabLedger(lab, services, identity);
      const [decider = ''] = ledgerNames(ledgerCount);
      return new Cluster({
        lab, image, clocks, volumes, openLedger, decider,
        client: await connectLabTemporal(services), ledger: openLedger(),
      });
    } catch (error) {
      await lab.lower();
      throw error;
    }
  }

  async lower(): Promise<void> {
    await this.ledger.close().catch(() => undefined);
    await this.lab.lower();
    closeLater(this.client);
  }

  get source(): LabHost { return this.lab.host(this.#isTurned ? 2 : 1); }
  get target(): LabHost { return this.lab.host(this.#isTurned ? 1 : 2); }
  /** Moves go from this host to the other one from now on. */
  turnTo({ source }: { readonly source: string }): void {
    this.#isTurned = this.lab.host(1).name !== source;
  }

  /** Moves of a guest that has come to rest go on from where it is. Failure: internal. */
  async settle({ vm }: CampaignGuest): Promise<void> {
    const owner = await pollUntil(async () => {
      const entry = await this.entry(vm);
      if (entry?.phase !== 'owned' || entry.owner === null) return null;
      this.turnTo({ source: entry.owner });
      return this.pidsOf('source-vmm', vm).length > 0 ? entry.owner : null;
    }, { timeoutMs: restMsMax });
    if (owner === null) throw new CodedError('internal', `${vm} is nowhere`);
  }

  freshRequest(): RequestId {
    this.#requests += 1;
    return requestId(`f${this.#requests}`);
  }

  /** A new guest on the source that answers. Failure: internal without a volume for it. */
  async boot(
    { failover, disk }: GuestKind,
    { diskAreaBytes, askEveryMs }: { diskAreaBytes?: number; askEveryMs?: number } = {},
  ): Promise<CampaignGuest> {
    const request = this.freshRequest();
    const octet = 10 + this.#requests % 200;
    const volume = disk === 'local' ? null : this.#volumes.shift();
    if (volume === undefined) throw new CodedError('internal', 'no volume is left in this lab');
    const { spec, ...guest } = guestOf({
      name: volume?.vm ?? `faulted-${this.#requests}`, octet, image: this.#image, failover,
      volume: volume?.name ?? null, diskAreaBytes,
    });
    const { outcome } = await runLifecycle(this.client, {
      step: 'create',
      input: {
        version: 1, host: hostName(this.source.name), request, start: true, spec,
      },
    });
    if (outcome.kind !== 'completed') {
      throw new CodedError('vm/start-failed', JSON.stringify(outcome).slice(0, 400));
    }
    return { ...guest, outside: await greet(this.lab, guest.address, askEveryMs) };
  }

  /** The same guest after another boot: connections and what was acknowledged before are gone. */
  async greetAnew(guest: CampaignGuest): Promise<CampaignGuest> {
    await guest.outside.close();
    return { ...guest, outside: await greet(this.lab, guest.address) };
  }

  /** Ends and removes a guest. Failure: internal when it can't be, for which the lab has to go. */
  async discard({ vm }: CampaignGuest): Promise<void> {
    const input = (): { version: 1; vm: VmName; request: RequestId } =>
      ({ version: 1, vm, request: this.freshRequest() });
    for (const request of [
      { step: 'stop', input: { ...input(), graceMs: 0 } }, { step: 'delete', input: input() },
    ] as const) {
      const { outcome } = await runLifecycle(this.client, request);
      if (outcome.kind !== 'completed') throw new CodedError('internal', JSON.stringify(outcome));
    }
  }

  /** Arms a point of the process that comes there. */
  arm(point: FaultPoint, vm: VmName): Promise<ArmedPoint> {
    const [name = ''] = this.#processNamesOf(holderOf(point));
    return armFaultPoint({
      socketPath: faultSocketOf(this.lab, name), point, vm,
      ...credentialsOf(this.lab, { role: 'lab', name: 'faults' }),
    });
  }

  /** Null while the ledger does not answer. */
  async entry(vm: VmName): Promise<VmEntry | null> {
    try {
      return await this.ledger.readVm(vm);
    } catch {
      return null;
    }
  }

  /** The ledger with the control worker's certificate, for requests that come again. */
  async asControl<T>(work: (ledger: Ledger) => Promise<T>): Promise<T> {
    const ledger = this.#openLedger({ role: 'control', name: 'control' });
    try {
      return await work(ledger);
    } finally {
      await ledger.close();
    }
  }

  /** From now on the ledger's victim is the member that decides now. */
  async findDecider(): Promise<void> {
    const group = await this.ledger.readGroup();
    this.decider = group?.members.find(({ decides }) => decides)?.name ?? this.decider;
  }

  /** Clocks of a victim. Failure: internal where they can't be set. */
  clockOf(victim: Victim): ProcessClock {
    const [name = ''] = victim.endsWith('-host')
      ? [runnerOf(this.hostOf(victim))] : this.#processNamesOf(victim);
    const clock = this.#clocks.get(name);
    if (clock === undefined || !readsLabClock(this.lab.started(name).pid)) {
      throw new CodedError('internal', `${victim} does not read the clocks of the lab`);
    }
    return clock;
  }

  hostOf(victim: Victim): LabHost {
    return victim.startsWith('target') ? this.target : this.source;
  }

  /** Pids of a victim that is a process; the dev server has a child that does its work. */
  pidsOf(victim: Victim, vm: VmName): number[] {
    const names = this.#processNamesOf(victim);
    if (names.length > 0) {
      return names.map((name) => this.lab.started(name).pid)
        .flatMap((pid) => [pid, ...childrenOf(pid)]);
    }
    const vmm = vmmPidIn(pathsOn({ lab: this.lab, host: this.hostOf(victim), vm }).guardFile);
    const pid = vmm !== null && victim.endsWith('-guard') ? guardOf(vmm) : vmm;
    return pid === null ? [] : [pid];
  }

  /** Starts a killed process again; VMMs and guards are the product's to look after. */
  async restart(victim: Victim): Promise<void> {
    for (const name of this.#processNamesOf(victim)) {
      await this.lab.start(this.lab.started(name).spec);
    }
  }

  /** What a VM changes from now on of its memory at the source and of disks that lie there. */
  changesOf(vm: VmName): Promise<Changes> {
    const at = { lab: this.lab, host: this.source, vm };
    const { disksDirectory } = pathsOn(at);
    const disks = existsSync(disksDirectory) ? readdirSync(disksDirectory) : [];
    return Changes.begin(join(this.lab.directories.data, 'before-the-fault'), [
      ...memoryOn(at).filter((path) => path.endsWith('.ram')),
      ...disks.filter((name) => name.endsWith('.img')).map((name) => join(disksDirectory, name)),
    ]);
  }

  /** Processes of the lab that a victim is; none for a VMM, a guard or a host. */
  #processNamesOf(victim: Victim): readonly string[] {
    if (victim === 'ledger') return [this.decider];
    return victim.endsWith('-runner')
      ? [runnerOf(this.hostOf(victim))] : processNames[victim] ?? [];
  }
}

/** Processes that a process has started and that still run. */
export const childrenOf = (pid: number): number[] => readdirSync('/proc')
  .map(Number).filter((one) => Number.isInteger(one) && one > 1 && parentOf(one) === pid);
