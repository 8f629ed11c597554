/**
 * A group of sites as real processes on this machine: each site is a process with ports and an
 * authority of its own, as if nobody trusted anybody. For tests and benchmarks.
 *
 *     const sites = await SiteProcesses.prepare(4);
 *     await Promise.all(sites.names.map((name) => sites.start(name)));
 *     const client = await sites.clientOf(sites.names[0]);
 *     const { verdict, outcome } = await client.ask({ kind: 'create', vm, epoch: 0 });
 */
import type { ChildProcess } from 'node:child_process';
import { createPublicKey } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { copyFile, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Identity, SiteName } from '../contracts/identity.ts';
import type { SiteOutcome } from '../contracts/sites/ownership.ts';
import { createAuthority, issueCertificate } from '../lib/pki/certificates.ts';
import type { TlsMaterial } from '../lib/pki/certificates.ts';
import { createRevocationList, openRevocationList } from '../lib/pki/revocation.ts';
import { openSite } from '../client/site-client.ts';
import type { SiteClient, SiteConnection } from '../client/site-client.ts';
import { scriptPath } from '../lib/installation.ts';
import { ed25519Checks } from '../runners/group/pbft/ed25519-signatures.ts';
import { provesOutcome } from '../runners/group/pbft/outcomes.ts';
import { freePort } from '../runners/free-port.ts';
import { killed, logged, startNode } from './child-process.ts';
import { loopback } from './port-forwards.ts';
import type { Endpoint } from './port-forwards.ts';
import type { ProcessSpec } from './processes.ts';

const group = 'lab';
const main = scriptPath('runners/site/main.ts');

/** Where a site is. */
export interface SitePlace {
  /** Network namespace; null: the machine's own. */
  readonly namespace: string | null;
  /** For its clients. */
  readonly address: string;
  /** For the other sites. */
  readonly sitesAddress: string;
  /** Folder of its own authority; absent: one is made. */
  readonly authority?: string;
  /** Machines that keep its promises together, all at this place; default: one. */
  readonly machineCount?: number;
  /** Its ledger, null for none; absent: a port of `address` at which a test may have one. */
  readonly ledger?: (Endpoint & { readonly others?: readonly Endpoint[] }) | null;
}

const here: SitePlace = { namespace: null, address: loopback, sitesAddress: loopback };

interface Machine {
  readonly name: string;
  readonly ports: Readonly<Record<'clients' | 'sites' | 'machines', number>>;
}

interface Site {
  readonly name: SiteName;
  readonly place: SitePlace;
  readonly authority: string;
  readonly machines: readonly [Machine, ...Machine[]];
  readonly ledger: Exclude<SitePlace['ledger'], undefined>;
  /** Of the authority that all sites know; its first key signs the site's votes. */
  readonly tls: TlsMaterial;
}

export class SiteProcesses {
  readonly names: readonly SiteName[];
  private readonly dir: string;
  private readonly sites: ReadonlyMap<SiteName, Site>;
  private readonly running = new Map<SiteName, ChildProcess>();
  private readonly clients: SiteClient[] = [];
  private clientCount = 0;

  private constructor(dir: string, sites: readonly Site[]) {
    this.dir = dir;
    this.names = sites.map(({ name }) => name);
    this.sites = new Map(sites.map((site) => [site.name, site]));
  }

  /** Credentials, ports and configurations of 4 to 13 sites; nothing runs yet. */
  static async prepare(
    count: number, placeOf: (index: number) => SitePlace = () => here,
  ): Promise<SiteProcesses> {
    const dir = await mkdtemp(join(tmpdir(), 'novacron-sites-'));
    await makeAuthority(join(dir, 'between'));
    const sites: Site[] = [];
    for (const letter of 'abcdefghijklm'.slice(0, count)) {
      const name = letter as SiteName;
      const place = placeOf(sites.length);
      const authority = place.authority ?? join(dir, name);
      await makeAuthority(authority);
      sites.push({
        name, place, authority,
        tls: await issue(join(dir, 'between'), { role: 'site', name }),
        ledger: place.ledger === undefined
          ? { address: place.address, port: await freePort() } : place.ledger,
        machines: [await newMachine(`${name}-1`), ...await Promise.all(
          Array.from({ length: (place.machineCount ?? 1) - 1 }, (_, index) =>
            newMachine(`${name}-${index + 2}`)))],
      });
    }
    const processes = new SiteProcesses(dir, sites);
    await Promise.all(sites.flatMap((site) =>
      site.machines.map((machine) => processes.configure(site, machine))));
    return processes;
  }

  private async configure(
    { name, place, authority, machines, ledger, tls: between }: Site, machine: Machine,
  ): Promise<void> {
    const tls = await issue(authority, { role: 'site', name: machine.name });
    const members = machines.map((one, index) =>
      ({ id: index + 1, name: one.name, address: loopback, port: one.ports.machines }));
    // Copies, as on a machine of its own: what is revoked later it has to hear.
    const own = join(this.dir, machine.name);
    await mkdir(own, { recursive: true });
    await copyFile(join(authority, 'revoked.json'), join(own, 'revoked.json'));
    await copyFile(join(this.authority, 'revoked.json'), this.revokedBetween(machine));
    await writeFile(this.configOf(machine), JSON.stringify({
      version: 1, profile: 'lab', metrics: null, stateDir: join(own, 'state'), tls, ledger,
      revokedPath: join(own, 'revoked.json'),
      listen: { address: place.address, port: machine.ports.clients },
      group: {
        id: machines.indexOf(machine) + 1, founders: members.map(({ id }) => id), members,
        listen: { address: loopback, port: machine.ports.machines },
      },
      sites: {
        group, self: name, tls: between,
        listen: { address: place.sitesAddress, port: machine.ports.sites },
        revokedPath: this.revokedBetween(machine), signingKeyPath: between.keyPath,
        members: [...this.sites.values()].map((site) => {
          const [first, ...others] = site.machines.map(({ ports }) =>
            ({ address: site.place.sitesAddress, port: ports.sites }));
          return { name: site.name, publicKeyPath: site.tls.certPath, ...first, others };
        }),
      },
    }));
  }

  private configOf({ name }: Machine): string {
    return join(this.dir, `${name}.json`);
  }

  private siteOf(name: SiteName): Site {
    const site = this.sites.get(name);
    if (site === undefined) throw new Error(`there is no site ${name}`);
    return site;
  }

  /** How a lab starts the machines of a site as processes of its own. */
  specsOf(name: SiteName): ProcessSpec[] {
    const { machines, place: { namespace } } = this.siteOf(name);
    return machines.map((machine) => ({
      name: `site-${machine.name}`, namespace, ready: 'line',
      command: [process.execPath, main, '--config', this.configOf(machine)],
    }));
  }

  /**
   * Starts a site of one machine; returns when it speaks: a second or two, for its own log elects a
   * leader first. `lie`: a way of lying (lab/sim/liars); then its place is taken by a program that
   * does that.
   */
  async start(name: SiteName, { lie }: { readonly lie?: string } = {}): Promise<void> {
    const { machines: [machine], place } = this.siteOf(name);
    const config = ['--config', this.configOf(machine)];
    const words = lie === undefined ? [main, ...config]
      : [scriptPath('lab/attack/lying-site.ts'), ...config, '--lie', lie];
    const child = startNode(words, place.namespace);
    this.running.set(name, child);
    await logged(child, 'this machine speaks for the site');
  }

  async kill(name: SiteName): Promise<void> {
    const child = this.running.get(name);
    if (child === undefined) throw new Error(`site ${name} does not run`);
    await killed(child);
  }

  /** Where a site listens to its clients: one of its machines at a time. */
  placesOf(name: SiteName): Endpoint[] {
    const { place: { address }, machines } = this.siteOf(name);
    return machines.map(({ ports }) => ({ address, port: ports.clients }));
  }

  /** Where the site expects its own ledger. */
  ledgerOf(name: SiteName): Endpoint {
    const { ledger } = this.siteOf(name);
    if (ledger === null) throw new Error(`site ${name} has no ledger`);
    return ledger;
  }

  /** A client of one site; its connection ends with the site's process. `way`: a forward to it. */
  async clientOf(
    name: SiteName, role: 'control' | 'ledger' = 'control', way?: Endpoint,
  ): Promise<SiteClient> {
    // Its own credentials: issuing a name twice would replace files that are being read.
    this.clientCount += 1;
    const identity = { role, name: `${role}-${this.clientCount}` } as const;
    const connection = await this.connectionFor(name, identity);
    const client = await openSite({
      ...connection, places: way === undefined ? connection.places : [way] });
    this.clients.push(client);
    return client;
  }

  /** What a process of that site needs to reach its voice, and others of the same authority. */
  async connectionFor(
    name: SiteName, identity: Identity,
  ): Promise<SiteConnection & { readonly revokedPath: string }> {
    const { authority: dir } = this.siteOf(name);
    const tls = await issue(dir, identity);
    const revokedPath = join(dir, 'revoked.json');
    return {
      places: this.placesOf(name), tls, revokedPath,
      revoked: openRevocationList({ path: revokedPath, caPath: tls.caPath }),
    };
  }

  /**
   * What a site shows to others, and where it listens: for one that does not keep to the rules.
   * `revokedPath`: whose certificates it knows to be revoked, of the authority between the sites.
   */
  credentialsOf(
    name: SiteName,
  ): { readonly tls: TlsMaterial; readonly port: number; readonly revokedPath: string } {
    const { tls, machines: [machine] } = this.siteOf(name);
    return { tls, port: machine.ports.sites, revokedPath: this.revokedBetween(machine) };
  }

  private revokedBetween({ name }: Machine): string {
    return join(this.dir, name, 'revoked-between.json');
  }

  /** Of the authority between the sites. */
  get authority(): string {
    return join(this.dir, 'between');
  }

  /** Checks an outcome as anybody may who has the sites' public keys; asks nobody. */
  isProven(outcome: SiteOutcome): boolean {
    const members = [...this.sites.values()].map(({ tls }) =>
      createPublicKey(readFileSync(tls.certPath)));
    return provesOutcome(outcome, {
      memberCount: members.length, signatures: ed25519Checks({ group, members }),
    });
  }

  async end(): Promise<void> {
    for (const client of this.clients) client.close();
    for (const child of this.running.values()) child.kill('SIGKILL');
    await rm(this.dir, { recursive: true, force: true, maxRetries: 3 });
  }
}

const newMachine = async (name: string): Promise<Machine> => ({
  name,
  ports: { clients: await freePort(), sites: await freePort(), machines: await freePort() },
});

async function makeAuthority(dir: string): Promise<void> {
  await createAuthority({ dir, nowMs: Date.now() });
  await createRevocationList({ dir, nowMs: Date.now() });
}

async function issue(dir: string, identity: Identity): Promise<TlsMaterial> {
  const { certPath, keyPath, caPath } = await issueCertificate({
    dir, identity, addresses: [], nowMs: Date.now() });
  return { certPath, keyPath, caPath };
}
