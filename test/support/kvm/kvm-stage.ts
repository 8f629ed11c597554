/** A protected VM under KVM on the full tier, and a client outside that writes to its Redis. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import type { AddressInfo, Server } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { expect } from 'vitest';
import { vmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { Point } from '../../../contracts/recovery/repository.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import { mib } from '../../../contracts/units.ts';
import { GapMeter } from '../../../lab/client/gaps.ts';
import { RedisWriter } from '../../../lab/client/redis-writer.ts';
import { WitnessLine } from '../../../lab/client/witness-line.ts';
import type { WitnessStatus } from '../../../lab/client/witness-line.ts';
import { runCommand } from '../../../lab/command.ts';
import { placeGuestImage } from '../../../lab/guest-image.ts';
import type { GuestImage } from '../../../lab/guest-image.ts';
import type { EmulatedName } from '../../../lab/machines/emulated/cpu-log.ts';
import { nestedKernelOptions } from '../../../lab/machines/emulated/emulated-machine.ts';
import { FullTier } from '../../../lab/machines/emulated/full-tier.ts';
import { openForward } from '../../../lab/port-forward.ts';
import { pollUntil, retryOnError } from '../../../lib/poll.ts';
import { Repository } from '../../../lib/repository/repository.ts';
import { HeldStore } from './held-store.ts';

export const vm = vmName('db');
const [address, diskBytes, images] = ['198.18.1.10', 32 * mib, '/var/lib/novacron/images'];
/** More would leave the runner too little of the emulated CPU. */
const writeEveryMs = 1_000;
const patience = { timeoutMs: 600_000, intervalMs: 1_000 };

const specOf = ({ kernel, initrd }: GuestImage): VmSpec => ({
  version: 1, name: vm, vcpuCount: 1, memoryBytes: 128 * mib, failover: 'none',
  machineType: 'pc-i440fx-7.2', cpuModel: 'qemu64',
  nics: [{ name: 'n0', macAddress: '52:4e:43:00:01:0a', segment: 'default' }],
  disks: [{
    name: 'data', format: 'qcow2', sizeBytes: diskBytes, sourceImage: `${images}/data.ext4`,
    volume: 'local',
  }],
  boot: {
    kind: 'kernel', kernel: join(images, basename(kernel)), initrd: join(images, basename(initrd)),
    commandLine: `${nestedKernelOptions} novacron.ip=${address}/24 novacron.pattern=1M novacron.rate=40K`,
  },
});

export class KvmStage {
  readonly tier: FullTier;
  readonly store: HeldStore;
  readonly #image: GuestImage;
  readonly #forwards = new Map<number, Server>();
  /** One for each connection. */
  readonly #writers: RedisWriter[] = [];

  private constructor(tier: FullTier, store: HeldStore, image: GuestImage) {
    this.tier = tier;
    this.store = store;
    this.#image = image;
  }

  static async raise(): Promise<KvmStage> {
    const folder = mkdtempSync(join(tmpdir(), 'novacron-kvm-'));
    const [image, data] = [placeGuestImage(folder), join(folder, 'data.ext4')];
    await runCommand(['mke2fs', '-q', '-t', 'ext4', '-b', '4096', '-E', 'lazy_itable_init=0', data,
      `${diskBytes / mib}M`]);
    const tier = await FullTier.raise([image.kernel, image.initrd, data])
      .finally(() => rmSync(folder, { recursive: true }));
    const stage = new KvmStage(tier, await HeldStore.start(tier), image);
    const ports = [image.redisPort, image.witnessPort];
    const pathOf = (port: number): string => join(tier.lab.directories.runtime, `${port}.sock`);
    await tier.forward('guest', tier.lab.plan.clientNamespace,
      ports.map((port) => ({ listen: { path: pathOf(port) }, connect: { address, port } })));
    for (const port of ports) {
      stage.#forwards.set(port, await openForward(
        { listen: { address: '127.0.0.1', port: 0 }, connect: { path: pathOf(port) } }));
    }
    return stage;
  }

  /** Creates the VM on h2 and protects it. */
  async createVm(): Promise<void> {
    const { control } = this.tier;
    const { url, key, credentials } = this.store.store.access;
    await control.run('cat >db.json', JSON.stringify(specOf(this.#image)));
    await control.run('umask 077; cat >offsite.key', key);
    await control.run('umask 077; cat >store.json', JSON.stringify(credentials));
    await control.run(`novacron vm create --spec db.json --host h2
      novacron repository add offsite ${url} --endpoint ${this.store.endpoint} \\
        --key-file offsite.key --credentials-file store.json`);
    await this.witness();
    await control.run(`novacron protect ${vm} --to offsite --rpo 30s`);
  }

  #endpoint(guestPort: number): { readonly address: string; readonly port: number } {
    return this.#forwards.get(guestPort)?.address() as AddressInfo;
  }

  /** Waits until the guest answers. It has then checked all of its pattern in memory. */
  witness(): Promise<WitnessStatus> {
    return retryOnError(async () => {
      const line = await WitnessLine.open(this.#endpoint(this.#image.witnessPort));
      return line.ask({ op: 'verify' }, 15_000).finally(() => line.close());
    }, patience);
  }

  /** Waits until the VM has started on its owner and no migration is open. */
  async owner(): Promise<EmulatedName> {
    return retryOnError(async () => {
      const { entry } = await this.tier.control.novacron<{ entry: VmEntry }>(`owner ${vm}`);
      expect(entry).toMatchObject({ phase: 'owned', lastStarted: entry.epoch });
      return entry.owner as EmulatedName;
    }, { ...patience, intervalMs: 5_000 });
  }

  /** Writes over a new connection, and returns after the first acknowledgements. */
  async startWriter(): Promise<RedisWriter> {
    this.#writers.at(-1)?.close();
    const writer = await retryOnError(async () => {
      const made = new RedisWriter({
        ...this.#endpoint(this.#image.redisPort), prefix: `w${this.#writers.length}`,
        meter: new GapMeter(),
      });
      await made.connect().catch((error: unknown) => {
        made.close();
        throw error;
      });
      return made;
    }, patience);
    this.#writers.push(writer);
    writer.start(writeEveryMs);
    await this.untilMoreWrites(writer);
    return writer;
  }

  async untilMoreWrites(writer: RedisWriter): Promise<void> {
    const wanted = writer.ackedWrites + 5;
    await pollUntil(() => writer.connectionLost || writer.ackedWrites >= wanted, patience);
    expect(writer.ackedWrites).toBeGreaterThanOrEqual(wanted);
  }

  /** The keys of all writers that were acknowledged before that time. */
  ackedKeys(beforeMs = Infinity): string[] {
    return this.#writers.flatMap(({ ackedAtMs }) =>
      [...ackedAtMs].filter(([, atMs]) => atMs < beforeMs).map(([key]) => key));
  }

  /** How many of all acknowledged writes the guest lacks. */
  async lostWrites(): Promise<number> {
    let count = 0;
    for (const writer of this.#writers) {
      count += (await retryOnError(() => writer.lostWriteTimes(), patience)).length;
    }
    return count;
  }

  /** Verifies the newest point without any host, and lists the keys in its copy of Redis' log. */
  async newestPoint(): Promise<{ readonly point: Point; readonly keys: ReadonlySet<string> }> {
    const repository = new Repository(this.store.store.access);
    const [[id = ''], folder] = [await repository.listVms(), mkdtempSync(join(tmpdir(), 'point-'))];
    const [branch] = await repository.listBranches(id);
    const { vm: name, branch: branchName, sequence } = branch!.newest as Point;
    const reader = await repository.openPoint({ vm: name, branch: branchName, sequence });
    try {
      await reader.verify();
      const disk = await reader.read({ disk: 'data', offset: 0, length: diskBytes });
      await writeFile(join(folder, 'disk'), disk);
      // The journal is replayed as at a boot, after which nothing may be left to repair.
      await runCommand(['sh', '-ec', `cd "$0"; e2fsck -p -E journal_only disk >&2
        e2fsck -fn disk >&2; debugfs -R 'rdump /redis/appendonlydir .' disk`, folder]);
      const logs = readdirSync(join(folder, 'appendonlydir'))
        .map((file) => readFileSync(join(folder, 'appendonlydir', file), 'latin1')).join('');
      const writes = logs.matchAll(/\n(w\d+:(\d+))\r\n\$\d+\r\n\2:x*\r\n/g);
      return { point: reader.point, keys: new Set([...writes].map(([, key = '']) => key)) };
    } finally {
      await reader.close();
      rmSync(folder, { recursive: true });
    }
  }

  async lower(): Promise<void> {
    this.#writers.at(-1)?.close();
    for (const server of this.#forwards.values()) server.close();
    await this.store.stop();
    await this.tier.lower();
  }
}
