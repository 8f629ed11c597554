/** Two hosts, set up by `init` and `join` at a date in the past, whose wall clock the test advances. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { dayMs } from '../../../../contracts/forecast/history.ts';
import { vmName } from '../../../../contracts/identity.ts';
import { mib } from '../../../../contracts/units.ts';
import { layoutOf, ports, readMachine } from '../../../../infra/cluster/machine.ts';
import { supervisorOf, type Supervisor } from '../../../../infra/cluster/services.ts';
import { specOf } from '../../../../lab/bench/engines/direct.ts';
import { runCommand } from '../../../../lab/command.ts';
import { imageDirectory } from '../../../../lab/compose.ts';
import { ProcessClock } from '../../../../lab/faults/inject/clocks.ts';
import { placeGuestImage } from '../../../../lab/guest-image.ts';
import { openForward } from '../../../../lab/port-forward.ts';
import { commandIn } from '../../../../lab/processes.ts';
import type { SimulatedS3 } from '../../../../lab/stores/simulated-s3.ts';
import { scriptPath } from '../../../../lib/installation.ts';
import { pollUntil } from '../../../../lib/poll.ts';
import type { JoinedCluster } from '../../../support/joined-cluster.ts';

export const [vm, guestAddress] = [vmName('db'), '198.18.1.181'];
const patience = { timeoutMs: 180_000, intervalMs: 500 };

export class AgingCluster {
  readonly cluster: JoinedCluster;
  readonly store: SimulatedS3;
  /** Days since `init`. */
  day = 0;
  readonly #presentDay: number;
  readonly #clock: ProcessClock;
  #token = '';

  /** On `presentDay` the clock agrees with those that cannot be set, such as Temporal's. */
  constructor(cluster: JoinedCluster, store: SimulatedS3, presentDay: number) {
    this.cluster = cluster;
    this.store = store;
    store.intercept = () => { store.nowMs = this.nowMs; };
    this.#presentDay = presentDay;
    this.#clock = new ProcessClock(cluster.lab, 'calendar');
    const { environment } = this.#clock;
    const preload = new URL(`preload.ts?${new URLSearchParams(environment)}`, import.meta.url);
    cluster.prefix = ['env', 'TZ=Europe/Berlin', `NODE_OPTIONS=--import=${preload}`,
      ...Object.entries(environment).map((pair) => pair.join('='))];
    this.#setClock();
  }

  get nowMs(): number {
    return Date.now() + (this.day - this.#presentDay) * dayMs;
  }

  async advance(days: number): Promise<void> {
    // The backups' timer is set again only when the last backup's process has ended.
    const pid = await this.services(1).pidOf('renewal');
    await expect.poll(() => readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'), { timeout: 90_000 }).toBe('');
    this.day += days;
    this.#setClock();
  }

  #setClock(): void {
    this.#clock.set({ wallOffsetMs: (this.day - this.#presentDay) * dayMs, rate: 1 });
  }

  /** Forwards the store's port from each host's loopback. A directory would keep the kernel's time. */
  async #addRepository(): Promise<void> {
    const { lab } = this.cluster;
    const { url, endpoint, credentials } = this.store.access();
    const port = { address: '127.0.0.1', port: Number(new URL(endpoint!).port) };
    const socket = { path: join(lab.directories.runtime, 'store.sock') };
    (await openForward({ listen: socket, connect: port })).unref();
    await Promise.all([1, 2].map((host) => lab.start({
      name: `store-${host}`, namespace: lab.host(host).namespace, ready: 'line',
      command: [process.execPath, scriptPath('lab/port-forward.ts'), JSON.stringify([{ listen: port, connect: socket }])],
    })));
    const path = join(lab.directories.data, 'store.json');
    writeFileSync(path, JSON.stringify(credentials), { mode: 0o600 });
    await this.run('repository', 'add', 'offsite', url, '--endpoint', endpoint!, '--region', 'us-east-1',
      '--credentials-file', path, '--key-file', `${path}.key`);
  }

  /** Ends with a running guest on h2 that has a schedule for its backups. */
  async setUp(): Promise<void> {
    const { cluster } = this;
    const { token } = await this.run('init', ...cluster.flags(1, { api: true }));
    await cluster.json(2, 'join', token, ...cluster.flags(2));
    this.#token = (await this.run('token', 'create', 'admin', '--role', 'admin', '--valid', '730d')).secret;
    const image = placeGuestImage(imageDirectory(cluster.lab));
    const spec = specOf({ vm, image, guest: {
      vcpuCount: 1, memoryBytes: 192 * mib, diskBytes: 16 * mib, address: `${guestAddress}/24`,
      macAddress: '52:4e:43:00:02:b5',
      commandLine: `${image.kernelCommandLine} novacron.ip=${guestAddress}/24 novacron.pattern=4M novacron.disk=4M`,
    } });
    const path = join(cluster.lab.directories.data, 'vm.json');
    writeFileSync(path, JSON.stringify({ ...spec, nics: [{ ...spec.nics[0], segment: 'default' }] }));
    await this.run('vm', 'create', '--spec', path, '--host', 'h2');
    await this.#addRepository();
    await this.run('protect', vm, '--to', 'offsite', '--rpo', 'none');
    // Temporal's own firings would come in real time, and collide with those of `fire`.
    expect([await this.call('POST /v1/scheduled/backup', { vm, cron: '@weekly', paused: true }),
      await this.call('POST /v1/schedules/maintain-offsite/pause', {})]).toMatchObject([{ paused: true }, { paused: true }]);
    await this.#lastFiring('maintain-offsite');
  }

  run(...args: string[]): Promise<any> {
    return this.cluster.json(1, ...args);
  }

  services(host: number): Supervisor {
    return supervisorOf(readMachine(layoutOf(this.cluster.dir(host)))!);
  }

  /** Calls the web listener from h2. curl verifies its certificate by the cluster's date. */
  async call(route: string, body?: object, token = this.#token): Promise<any> {
    const { lab, prefix } = this.cluster;
    const [method = '', path] = route.split(' ');
    return JSON.parse(await runCommand(commandIn(lab.host(2).namespace, [
      ...prefix, 'curl', '-sS', '--noproxy', '*', '-X', method, '--oauth2-bearer', token,
      '--cacert', join(this.cluster.dir(2), 'etc/tls/ca.pem'), ...body ? ['--json', JSON.stringify(body)] : [],
      `https://${lab.host(1).managementAddress}:${ports.web}${path}`])));
  }

  /** Starts an operation through the API, and expects it to succeed. */
  async perform(route: string, body: object): Promise<void> {
    let operation = await this.call(route, body);
    await pollUntil(async () => {
      if (operation.state === 'running') operation = await this.call(`GET /v1/operations/${operation.id}`);
      return operation.state !== 'running';
    }, patience);
    expect(operation.state, `day ${this.day}: ${JSON.stringify(operation)}`).toBe('succeeded');
  }

  async fire(schedule: string): Promise<void> {
    const started = await this.call(`POST /v1/schedules/${schedule}/trigger`, {});
    expect(await this.#lastFiring(schedule), `day ${this.day}: ${JSON.stringify(started)}`)
      .toMatchObject({ workflowId: started.workflowId, outcome: 'completed', failure: null });
  }

  #lastFiring(schedule: string): Promise<unknown> {
    return pollUntil(async () => {
      const [last = {}] = (await this.call(`GET /v1/schedules/${schedule}`)).firings;
      return last.outcome !== 'running' && last;
    }, patience);
  }
}
