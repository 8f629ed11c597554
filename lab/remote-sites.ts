/**
 * Four sites far from each other on this machine, as docs/operations/sites.md has them: two with
 * all of the product, each with three machines that keep its ledger and its promises, and two of
 * one machine that only vote. In the middle, where their ways meet, are the volume server that all
 * reach and the place of clients.
 */
import { mkdirSync } from 'node:fs';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Client } from '@temporalio/client';
import type { SiteName } from '../contracts/identity.ts';
import type { LedgerKeeping } from '../contracts/ledger-group.ts';
import type { Ledger } from '../contracts/ownership.ts';
import { createAuthority, issueCertificate } from '../lib/pki/certificates.ts';
import { createRevocationList } from '../lib/pki/revocation.ts';
import { composeLab, connectLabLedger, connectLabTemporal, imageDirectory } from './compose.ts';
import { placeGuestImage, systemQemuProgram } from './guest-image.ts';
import type { GuestImage } from './guest-image.ts';
import { Lab } from './lab.ts';
import { ledgerPlaces } from './ledger.ts';
import { joinMiddle, moveAway } from './network/far-networks.ts';
import { storageAddress } from './network/plan.ts';
import type { SiteDistance } from './network/site-links.ts';
import { SiteProcesses } from './sites.ts';
import type { SitePlace } from './sites.ts';
import { startVolumeServer, volumeServer } from './volumes.ts';
import type { LabVolume } from './volumes.ts';

/** Host runners of each large site, members of its ledger, and machines that may speak for it. */
export const machineCount = 3;
const smallNames = ['c', 'd'] as const;

/** A site that runs VMs. */
export interface LargeSite {
  readonly name: SiteName;
  readonly lab: Lab;
  readonly client: Client;
  readonly ledger: Ledger & LedgerKeeping;
  readonly image: GuestImage;
}

export interface FarSitesOptions {
  readonly distance: SiteDistance;
  readonly volumes: readonly LabVolume[];
  /** Of each process, beside its own. */
  readonly environmentOf: (lab: Lab, process: string) => Readonly<Record<string, string>>;
  /** Told of each lab as soon as it stands, so that an interrupt can take it down. */
  readonly onLab: (lab: Lab) => void;
}

/** Folder of the authority of a lab. */
export const authorityOf = (lab: Lab): string => join(lab.directories.data, 'certificates');

/** One authority in the folders of all labs: a volume server shows one certificate. */
export async function shareAuthority(middle: Lab, others: readonly Lab[]): Promise<void> {
  const dir = authorityOf(middle);
  await createAuthority({ dir, nowMs: Date.now() });
  await createRevocationList({ dir, nowMs: Date.now() });
  for (const lab of others) {
    mkdirSync(authorityOf(lab), { recursive: true });
    for (const name of ['ca-key.pem', 'ca.pem']) {
      await copyFile(join(dir, name), join(authorityOf(lab), name));
    }
  }
}

async function startVolumes(middle: Lab, volumes: readonly LabVolume[]): Promise<void> {
  const dir = authorityOf(middle);
  const { certPath, keyPath, caPath } = await issueCertificate({
    dir, identity: { role: 'volume', name: volumeServer.name }, addresses: [storageAddress],
    nowMs: Date.now() });
  await startVolumeServer(middle, {
    volumes, tls: { certPath, keyPath, caPath }, revokedPath: join(dir, 'revoked.json') });
}

export class RemoteSites {
  readonly middle: Lab;
  readonly large: readonly [LargeSite, LargeSite];
  private readonly voices: SiteProcesses;

  private constructor(fields: Pick<RemoteSites, 'middle' | 'large'>, voices: SiteProcesses) {
    this.middle = fields.middle;
    this.large = fields.large;
    this.voices = voices;
  }

  static async raise(options: FarSitesOptions): Promise<RemoteSites> {
    const { onLab } = options;
    const labs: Lab[] = [];
    let voices: SiteProcesses | null = null;
    const raise = async (wish: Parameters<typeof Lab.raise>[0]): Promise<Lab> => {
      const lab = await Lab.raise(wish);
      labs.push(lab);
      onLab(lab);
      return lab;
    };
    try {
      const middle = await raise({ hostCount: smallNames.length });
      const near = [
        await raise({ hostCount: machineCount, place: 1 }),
        await raise({ hostCount: machineCount, place: 2 }),
      ] as const;
      await joinAll(middle, near, options.distance);
      await shareAuthority(middle, near);
      await startVolumes(middle, options.volumes);
      voices = await SiteProcesses.prepare(
        near.length + smallNames.length, (index) => placeIn(middle, near, index));
      await startVoices(voices, [...near, middle, middle], options);
      const large = [
        await composeSite(near[0], 'a', voices, options),
        await composeSite(near[1], 'b', voices, options),
      ] as const;
      return new RemoteSites({ middle, large }, voices);
    } catch (error) {
      await voices?.end();
      await Promise.all(labs.map((lab) => lab.lower()));
      throw error;
    }
  }

  /** All labs, that in the middle first. */
  get labs(): readonly Lab[] {
    return [this.middle, ...this.large.map(({ lab }) => lab)];
  }

  /** Processes that may speak for a site: one of them does. */
  voiceNamesOf(site: SiteName): string[] {
    return this.voices.specsOf(site).map(({ name }) => name);
  }

  async lower(): Promise<void> {
    await Promise.all(this.large.map(({ ledger }) => ledger.close().catch(() => undefined)));
    await Promise.all(this.labs.map((lab) => lab.lower()));
    await this.voices.end();
  }
}

async function joinAll(
  middle: Lab, near: readonly [Lab, Lab], distance: SiteDistance,
): Promise<void> {
  for (const [index, lab] of near.entries()) {
    await joinMiddle(middle, 'ab'.charAt(index), lab, { ...distance, seed: distance.seed + index });
  }
  for (const [index, name] of smallNames.entries()) {
    await moveAway(middle, name, middle.host(index + 1),
      { ...distance, seed: distance.seed + near.length + index });
  }
}

function placeIn(middle: Lab, near: readonly [Lab, Lab], index: number): SitePlace {
  const lab = near[index];
  if (lab === undefined) {
    const { namespace, managementAddress: address } = middle.host(index - near.length + 1);
    return { namespace, address, sitesAddress: address, ledger: null };
  }
  const { controlNamespace: namespace, controlAddress: address } = lab.plan;
  return {
    namespace, address, sitesAddress: address, authority: authorityOf(lab), machineCount,
    ledger: ledgerPlaces(lab.plan, machineCount),
  };
}

async function startVoices(
  voices: SiteProcesses, labs: readonly Lab[], { environmentOf }: FarSitesOptions,
): Promise<void> {
  await Promise.all(labs.flatMap((lab, index) => {
    const name = voices.names[index];
    return name === undefined ? [] : voices.specsOf(name).map((spec) =>
      lab.start({ ...spec, environment: environmentOf(lab, spec.name) }));
  }));
}

async function composeSite(
  lab: Lab, letter: string, voices: SiteProcesses, { environmentOf }: FarSitesOptions,
): Promise<LargeSite> {
  const name = letter as SiteName;
  const image = placeGuestImage(imageDirectory(lab));
  const services = await composeLab({
    lab, program: systemQemuProgram, ledgerCount: machineCount,
    site: { name, voices: voices.placesOf(name) },
    environmentOf: (process) => environmentOf(lab, process),
  });
  return {
    name, lab, image, client: await connectLabTemporal(services),
    ledger: connectLabLedger(lab, services),
  };
}
