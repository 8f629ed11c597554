/** Measurements against a real S3 server behind an emulated link. */
import { randomBytes, randomInt } from 'node:crypto';
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { blockBytes, type RepositoryAccess } from '../../../contracts/recovery/repository.ts';
import { installationRoot, scriptPath } from '../../../lib/installation.ts';
import { Repository } from '../../../lib/repository/repository.ts';
import { runCommand } from '../../command.ts';
import type { Lab } from '../../lab.ts';
import { startWan } from '../../network/wan.ts';
import { commandIn, labVariable } from '../../processes.ts';
import { startS3Store, type ObjectStore } from '../../stores/object-store.ts';
import type { SimulatedS3 } from '../../stores/simulated-s3.ts';
import { ratio } from '../table.ts';
import type { Task } from './far-host.ts';
import { commit, dayMs, disk, hourMs, openWriter, type Image } from './workload.ts';

const link = { rateBytesPerSecond: 12_500_000, rttMs: 50, lossShare: 0, seed: 1 };
const largeDiskBytes = 2 ** 41;
/** Those of the hour since the last maintenance. */
const recentPointCount = 1_800;
const coldReadCount = 40;

const linkShare = ({ sizeBytes }: Image, { ms }: { readonly ms: number }): number =>
  ratio(sizeBytes / (ms / 1_000), link.rateBytesPerSecond);

export class FarStore {
  readonly #lab: Lab;
  readonly #store: ObjectStore;
  /** Holds a repository until it is uploaded. */
  readonly #staging: string;

  private constructor(lab: Lab, store: ObjectStore) {
    [this.#lab, this.#store, this.#staging] = [lab, store, join(lab.directories.data, 'staging')];
  }

  /** The server ends with this process. */
  static async start(lab: Lab): Promise<FarStore> {
    const { namespace, migrationAddress: address } = lab.host(2);
    await startWan(lab, link);
    const directory = join(lab.directories.data, 'store');
    return new FarStore(lab, await startS3Store({ directory, namespace, address }));
  }

  stop(): Promise<void> {
    return this.#store.stop();
  }

  async #run<Figures = { ms: number }>(task: Task): Promise<Figures> {
    const program = [process.execPath, scriptPath('lab/bench/repository/far-host.ts')];
    return JSON.parse(await runCommand(commandIn(this.#lab.host(1).namespace, program), {
      input: JSON.stringify(task), timeoutMs: dayMs, environment: { [labVariable]: this.#lab.id },
    })) as Figures;
  }

  /** Moves the staged repository to the server, past the link. */
  async #upload(name: string, key: string): Promise<RepositoryAccess> {
    const { access, access: { endpoint, credentials } } = this.#store;
    const url = `${access.url}-${name}`;
    const paths = readdirSync(this.#staging, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name));
    const input = [
      `user = "${credentials['aws_access_key_id']}:${credentials['aws_secret_access_key']}"`,
      ...paths.flatMap((path) => [`upload-file = "${path}"`,
        `url = "${url.replace('s3:/', endpoint)}/${relative(this.#staging, path)}"`]),
    ].join('\n');
    await runCommand(commandIn(this.#lab.host(2).namespace, [
      'curl', '--silent', '--fail', '--fail-early', '--noproxy', '*', '--config', '-',
      '--header', 'x-amz-content-sha256: UNSIGNED-PAYLOAD', '--aws-sigv4', 'aws:amz:us-east-1:s3',
    ]), { input, timeoutMs: hourMs });
    rmSync(this.#staging, { recursive: true });
    return { ...access, url, key };
  }

  async #fillShare(access: RepositoryAccess, image: Image): Promise<number> {
    const directory = this.#lab.directories.runtime;
    return linkShare(image, await this.#run({ kind: 'fill', access, path: image.path, directory }));
  }

  /** Each share counts only the disk's own bytes. */
  async measureTransfers(image: Image) {
    const { access } = this.#store;
    const copy = await this.#run({ kind: 'copy', access, path: image.path });
    const fillLinkShare = await this.#fillShare(access, image);
    return { firstCopyLinkShare: linkShare(image, copy), fillLinkShare };
  }

  /** The same fill from a history of months, whose parts are scattered and partly dead. */
  async measureAgedFill(aged: SimulatedS3, image: Image) {
    for (const [key, { body }] of aged.objects) {
      mkdirSync(dirname(join(this.#staging, key)), { recursive: true });
      writeFileSync(join(this.#staging, key), body);
    }
    const access = await this.#upload('aged', aged.access().key);
    return { agedFillLinkShare: await this.#fillShare(access, image) };
  }

  /** The indexes come from native/replica/src/index/synthetic.rs, the last hour from a writer. */
  async measureLargePoint() {
    const access = { url: `file://${this.#staging}`, key: this.#store.access.key, credentials: {} };
    await runCommand(['cargo', 'test', '--quiet', '--release', '--target', 'host-tuple',
      '--manifest-path', join(installationRoot, 'native/Cargo.toml'), '--workspace',
      '--tests', '--', '--ignored', 'indexes_of_two_tebibytes',
    ], { timeoutMs: hourMs, environment: { SYNTHETIC_REPOSITORY: JSON.stringify(access) } });
    const writer = await openWriter(new Repository(access));
    const offsets = Array.from(
      { length: recentPointCount }, () => randomInt(largeDiskBytes / blockBytes) * blockBytes);
    for (const offset of offsets) {
      const data = randomBytes(blockBytes);
      await writer.write({ disk, sizeBytes: largeDiskBytes, offset, data });
      await commit(writer, Date.now());
    }
    await writer.close();
    return this.#run<object>({
      kind: 'open', access: await this.#upload('large', access.key),
      offsets: offsets.slice(0, coldReadCount),
    });
  }
}
