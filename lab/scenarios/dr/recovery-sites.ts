/**
 * Two independent sites, each a lab with its own authority, Temporal, ledger and host. They share
 * only an S3 server, which stands at the second site, so the first reaches it through the WAN
 * emulator. Their VM segments are joined without delay: one client sees every copy that answers.
 */
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import type { Branch } from '../../../contracts/recovery/repository.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { retryOnError } from '../../../lib/poll.ts';
import { runCommand } from '../../command.ts';
import { composeLab, connectLabLedger } from '../../compose.ts';
import type { LabServices } from '../../compose.ts';
import { powerOffAll } from '../../faults/inject/power.ts';
import { systemQemuProgram } from '../../guest-image.ts';
import { Lab } from '../../lab.ts';
import { ledgerPlaces } from '../../ledger.ts';
import { labNetworks, storageAddress, vmBridge } from '../../network/plan.ts';
import type { LabHost } from '../../network/plan.ts';
import { shapeArguments, startEmulator } from '../../network/wan.ts';
import type { WanShape } from '../../network/wan.ts';
import { labPorts } from '../../ports.ts';
import { commandIn, labVariable } from '../../processes.ts';
import { startS3Store } from '../../stores/object-store.ts';
import type { ObjectStore, S3Place } from '../../stores/object-store.ts';

export const repository = 'offsite';
export const wanPort = 'wan';

/** The last line of `novacron --json`. */
export type Reply<Fields> = Fields & {
  readonly ok: boolean; readonly exitCode: number;
  readonly failure?: { readonly code: string; readonly detail: string };
};

export class Site {
  readonly lab: Lab;
  readonly services: LabServices;
  readonly ledger: ReturnType<typeof connectLabLedger>;
  readonly #configPath: string;

  constructor(lab: Lab, services: LabServices) {
    this.lab = lab;
    this.services = services;
    this.ledger = connectLabLedger(lab, services);
    const outside = JSON.parse(readFileSync(services.operatorConfigPath, 'utf8')) as object;
    this.#configPath = this.file('operator-inside', {
      ...outside, ledger: ledgerPlaces(lab.plan),
      temporal: { ...services.temporal, address: `127.0.0.1:${labPorts.temporal}` },
    });
  }

  /** Runs `novacron … --json` on the site's control machine, which also reaches the store. */
  attempt<Fields = object>(...args: string[]): Promise<Reply<Fields>> {
    const env = { ...process.env, NOVACRON_CONFIG: this.#configPath, [labVariable]: this.lab.id };
    const [program = '', ...rest] = commandIn(this.lab.plan.controlNamespace,
      [process.execPath, scriptPath('cli/main.ts'), ...args, '--json']);
    return new Promise((resolve, reject) => execFile(program, rest, { env }, (error, stdout) => {
      const line = stdout.trim().split('\n').at(-1) ?? '';
      if (line.startsWith('{')) resolve(JSON.parse(line) as Reply<Fields>);
      else reject(new CodedError('internal', `novacron ${args.join(' ')}: ${error?.message}`));
    }));
  }

  /** The same, but throws unless the command succeeds. */
  async run<Fields = object>(...args: string[]): Promise<Fields> {
    const reply = await this.attempt<Fields>(...args);
    if (reply.ok) return reply;
    throw new CodedError('internal', `novacron ${args.join(' ')}: ${JSON.stringify(reply)}`);
  }

  /** Writes a JSON file for a command, and returns its path. */
  file(name: string, content: object): string {
    const path = join(this.lab.directories.data, `${name}.json`);
    writeFileSync(path, JSON.stringify(content));
    return path;
  }

  /** The process name of the first host's runner. */
  get runner(): string {
    return `host-${this.lab.host(1).name}`;
  }

  /** Starts a process again, after killing it if it still runs. */
  async restart(name: string): Promise<void> {
    await this.lab.started(name).kill();
    await this.lab.start(this.lab.started(name).spec);
  }

  /** Cuts the power of hosts, ledger, Temporal and control worker. The result restores it. */
  async powerOff(): Promise<() => Promise<void>> {
    const powerOn = await powerOffAll(this.lab);
    return () => powerOn(() =>
      retryOnError(() => this.ledger.listHosts(), { timeoutMs: 60_000, intervalMs: 200 }));
  }
}

/** Gives a host the address on the VM segment that a recovery's network checks come from. */
export const addGuestAddress = ({ namespace }: LabHost, octet: number): Promise<string> =>
  runCommand(['ip', '-n', namespace, 'address', 'add', `${labNetworks.vmSegment}.${octet}/24`,
    'dev', vmBridge]);

async function joinLabs(labs: readonly [Lab, Lab], link: WanShape): Promise<void> {
  const [near = '', far = ''] = labs.map(({ plan }) => plan.switchNamespace);
  await startEmulator(labs[1], wanPort, [
    `ns_a=${near}`, `ns_b=${far}`, `dev=${wanPort}`, 'frames=1', ...shapeArguments(link), 'rt=10']);
  await runCommand(
    ['ip', 'link', 'add', 'guests', 'netns', near, 'type', 'veth', 'peer', 'guests', 'netns', far]);
  for (const namespace of [near, far]) {
    await runCommand(['ip', '-n', namespace, '-batch', '-'], {
      input: `link set ${wanPort} master br-mgmt up\nlink set guests master ${vmBridge} up\n` });
  }
  await Promise.all(labs.map((lab, index) => addGuestAddress(lab.host(1), 3 + index)));
}

interface SiteOptions {
  readonly link: WanShape;
  readonly accelerator?: 'tcg' | 'kvm';
  /** Keeps the store's writes off the disk that the guests use. */
  readonly storeInMemory?: boolean;
}

export class RecoverySites {
  readonly labs: readonly [Lab, Lab];
  readonly #sites: Site[] = [];
  #store: ObjectStore | null = null;

  private constructor(labs: readonly [Lab, Lab]) {
    this.labs = labs;
  }

  /** Creates only the networks; `lower` also ends whatever `compose` has started. */
  static async raise(): Promise<RecoverySites> {
    const second = await Lab.raise({ hostCount: 1 });
    return new RecoverySites([await Lab.raise({ hostCount: 1, place: 1 }), second]);
  }

  /** Starts both sites and the store, and adds the repository at each. */
  async compose(options: SiteOptions): Promise<readonly [Site, Site]> {
    const [first, second, { addArguments }] = await this.start(options, startS3Store);
    for (const site of [first, second]) {
      await site.run('repository', 'add', repository, ...addArguments);
    }
    return [first, second];
  }

  /** Starts both sites and a store that neither knows yet. */
  async start<Store extends ObjectStore>(
    { link, accelerator = 'tcg', storeInMemory = false }: SiteOptions,
    startStore: (place: S3Place) => Promise<Store>,
  ): Promise<readonly [Site, Site, Store]> {
    await joinLabs(this.labs, link);
    const compose = async (lab: Lab): Promise<Site> => {
      const services = await composeLab({ lab, program: systemQemuProgram, accelerator });
      const site = new Site(lab, services);
      this.#sites.push(site);
      return site;
    };
    const { plan, directories } = this.labs[1];
    const store = this.#store = await startStore({
      directory: join(storeInMemory ? directories.memory : directories.data, 'store'),
      namespace: plan.storageNamespace, address: storageAddress,
    });
    const sites = await Promise.all([compose(this.labs[0]), compose(this.labs[1])]);
    return [...sites, store];
  }

  get store(): ObjectStore | null {
    return this.#store;
  }

  /** Bytes that the first site has received from the WAN, or sent to it. */
  receivedBytes = (): Promise<number> => this.#wanBytes('rx');
  sentBytes = (): Promise<number> => this.#wanBytes('tx');

  async #wanBytes(way: 'rx' | 'tx'): Promise<number> {
    return Number(await runCommand(['ip', 'netns', 'exec', this.labs[0].plan.switchNamespace,
      'cat', `/sys/class/net/${wanPort}/statistics/${way}_bytes`]));
  }

  /** The raw answer to a command and to QUIT, from whichever copy of the guest answers. */
  askRedis(address: string, command: string): Promise<string> {
    const client = ['busybox', 'nc', '-w', '5', address, '6379'];
    return runCommand(commandIn(this.labs[1].plan.clientNamespace, client),
      { input: `${command}\r\nQUIT\r\n` });
  }

  /** Runs in a process of its own, because only the lab's network reaches the store. */
  async branchesOf(vm: string): Promise<Branch[]> {
    const module = JSON.stringify(scriptPath('lib/repository/repository.ts'));
    return JSON.parse(await runCommand(
      commandIn(this.labs[1].plan.storageNamespace, [process.execPath, '--input-type=module']),
      { input: `import { Repository } from ${module};
        const store = new Repository(${JSON.stringify(this.#store?.access)});
        console.log(JSON.stringify(await store.listBranches(${JSON.stringify(vm)})));` },
    )) as Branch[];
  }

  /** Drops the store's packets to a site's host, or to `address`. The result ends the cut. */
  async cutFromStore(
    { lab }: Site, address = lab.host(1).managementAddress,
  ): Promise<() => Promise<void>> {
    const route = (verb: string): Promise<string> => runCommand(
      ['ip', '-n', this.labs[1].plan.storageNamespace, 'route', verb, 'blackhole', address]);
    await route('add');
    return async () => void await route('del');
  }

  async lower(): Promise<void> {
    await Promise.all(this.#sites.map(({ ledger }) => ledger.close()));
    await this.#store?.stop();
    await Promise.all(this.labs.map((lab) => lab.lower()));
  }
}
