/** A fresh test cloud and site for one run, and the rules that bind in it. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { codedActivities } from '../../../activities/coded-activity.ts';
import { cloudFile } from '../../../client/cloud/cloud-files.ts';
import { sweep } from '../../../cloud-adapters/index.ts';
import type { CloudAdapter } from '../../../contracts/cloud/adapter.ts';
import type { CloudProvider } from '../../../contracts/cloud/config.ts';
import type { CloudName } from '../../../contracts/cloud/places.ts';
import { readAt } from '../../../lab/cloud/disk-files.ts';
import { startTestCloud } from '../../../lab/cloud/start.ts';
import type { TestCloud } from '../../../lab/cloud/test-cloud.ts';
import { Accounts } from '../../../runners/cloud/accounts.ts';
import { createCloudActivities } from '../../../runners/cloud/activities.ts';
import { manageCloud } from '../../../workflows/cloud/manage-cloud.ts';
import { clock } from './clock.ts';
import { Site } from './site.ts';

export const banner = 'login:';

export class Stage {
  readonly site = new Site();
  readonly cloud: TestCloud;
  readonly name: CloudName;
  readonly adapter: CloudAdapter;
  readonly activities: Record<string, (input: unknown) => Promise<unknown>>;
  #foreign: readonly string[] | null = null;

  static async open(provider: CloudProvider, signal: AbortSignal): Promise<Stage> {
    const directory = mkdtempSync(join(tmpdir(), 'novacron-campaign-'));
    const cloud = await startTestCloud({ provider, directory, boots: false, banner });
    clock.onSkip = cloud.advanceClock;
    const name: CloudName = `${provider}:${cloud.config.region}`;
    writeFileSync(cloudFile(directory, name), JSON.stringify({ ...cloud.config, listingLagMs: undefined }));
    const accounts = new Accounts(directory);
    return new Stage(cloud, name, accounts, await accounts.adapter(name, signal));
  }

  private constructor(cloud: TestCloud, name: CloudName, accounts: Accounts, adapter: CloudAdapter) {
    [this.cloud, this.name, this.adapter] = [cloud, name, adapter];
    this.activities = {
      ...createCloudActivities(
        { accounts, openRepository: async () => this.site.openRepository(), readVm: async () => this.site.entry }) as object,
      ...codedActivities(this.site.activities()),
    };
  }

  /** `novacron cloud sweep`. Returns its failure. */
  async sweep(run?: string): Promise<unknown> {
    return (await manageCloud({ op: 'sweep', cloud: this.name, run, throwOnFailure: false })).failure;
  }

  /** The user's backup tool copies all that exists, with its tags, once in a run. */
  async backUp(): Promise<void> {
    if (this.#foreign !== null) return;
    await this.cloud.createForeignCopies();
    this.#foreign = this.cloud.foreignResources();
  }

  get runningCount(): number {
    return this.cloud.runningVms().length + Number(this.site.isRunning);
  }

  * breachesNow(): Generator<string> {
    const { cloud, site } = this;
    if (this.runningCount > 1) yield 'two running copies';
    if (site.entry?.cloud === undefined && cloud.runningVms().some((id) => cloud.canSendOut(id))) {
      yield 'a blocked VM can send';
    }
  }

  /** It deletes the VM, if that is in the cloud, to see what else is left. */
  async* breachesAtEnd(): AsyncGenerator<string> {
    const { cloud, adapter, site: { entry, content, downloaded } } = this;
    if (entry?.cloudMove !== undefined) yield 'the move is still open';
    if (entry?.cloud !== undefined) {
      const { instance, run } = entry.cloud;
      const [file] = cloud.diskFiles(instance);
      if (!file || !readAt(file, 0, content.length).equals(content)) yield 'wrong data in the cloud';
      else if (!cloud.canSendOut(instance)) yield 'the VM stays blocked';
      const kinds = (await sweep(adapter, run!)).map(({ kind }) => kind);
      if (kinds.includes('point') || kinds.includes('image')) yield 'left behind: uploads';
      if (kinds.filter((kind) => kind === 'vm').length > 1) yield 'left behind: another VM';
    } else if (entry?.lastCloudMove?.end === 'settled' && !downloaded?.equals(content)) {
      yield 'wrong data on the host';
    }
    const kindsOf = (labels: readonly string[]) => [...new Set(labels.map((one) => one.split(' ')[0]))].join(', ');
    if (cloud.leftovers().length > 0) yield `left behind: ${kindsOf(cloud.leftovers())}`;
    const lost = this.#foreign?.filter((one) => !cloud.foreignResources().includes(one)) ?? [];
    if (lost.length > 0) yield `foreign resources are gone: ${kindsOf(lost)}`;
  }
}
