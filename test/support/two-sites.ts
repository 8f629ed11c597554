/**
 * Two sites, each with all of the product, and two witnesses that only vote; one network, one
 * authority and one volume server, as docs/operations/sites.md has it. The volume server, the witnesses
 * and clients outside stay when a site is lost.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SiteName } from '../../contracts/identity.ts';
import { authorityOf, shareAuthority } from '../../lab/remote-sites.ts';
import { powerOffAll } from '../../lab/faults/inject/power.ts';
import { systemQemuProgram } from '../../lab/guest-image.ts';
import { Lab } from '../../lab/lab.ts';
import { ledgerPlaces } from '../../lab/ledger.ts';
import { joinNetworks } from '../../lab/network/network.ts';
import { storageAddress } from '../../lab/network/plan.ts';
import { SiteProcesses } from '../../lab/sites.ts';
import type { SitePlace } from '../../lab/sites.ts';
import type { LabVolume } from '../../lab/volumes.ts';
import { MoveStage } from './move-stage.ts';
import type { GuestWish } from './move-stage.ts';
import { askOperator } from './operator.ts';

export const [siteA, siteB] = ['a', 'b'] as [SiteName, SiteName];

function placesIn([first, second]: readonly [Lab, Lab]): (index: number) => SitePlace {
  const withControl = ({ plan }: Lab): SitePlace =>
    ({ namespace: plan.controlNamespace, address: plan.controlAddress,
      sitesAddress: plan.controlAddress, ledger: ledgerPlaces(plan) });
  const witness = { namespace: first.plan.storageNamespace, address: storageAddress,
    sitesAddress: storageAddress };
  return (index) => (index > 1 ? witness : index === 0
    ? { ...withControl(first), authority: authorityOf(first) }
    : { ...withControl(second), authority: authorityOf(second) });
}

export class TwoSites {
  readonly a: MoveStage;
  readonly b: MoveStage;
  readonly voices: SiteProcesses;

  private constructor(fields: Pick<TwoSites, 'a' | 'b' | 'voices'>) {
    this.a = fields.a;
    this.b = fields.b;
    this.voices = fields.voices;
  }

  /** Both have so many hosts; volumes are for VMs that `a` makes. */
  static async raise({ hostCount, volumes }: {
    readonly hostCount: number; readonly volumes: readonly LabVolume[];
  }): Promise<TwoSites> {
    const first = await Lab.raise({ hostCount });
    const labs = [first, await Lab.raise({ hostCount, place: 1 })] as const;
    let voices: SiteProcesses | null = null;
    try {
      await joinNetworks(labs[0].plan, labs[1].plan);
      await shareAuthority(labs[0], [labs[1]]);
      const all = voices = await SiteProcesses.prepare(4, placesIn(labs));
      await Promise.all(all.names.map((name) => all.start(name)));
      const common = { program: systemQemuProgram };
      const siteOf = (name: SiteName) => ({ name, voices: all.placesOf(name) });
      const a = await MoveStage.composeIn(labs[0], {
        ...common, volumes, site: siteOf(siteA) });
      const b = await MoveStage.composeIn(labs[1], { ...common, site: siteOf(siteB) });
      return new TwoSites({ a, b, voices });
    } catch (error) {
      await voices?.end();
      await Promise.all(labs.map((lab) => lab.lower()));
      throw error;
    }
  }

  async lower(): Promise<void> {
    await this.voices.end();
    await this.b.lower();
    await this.a.lower();
  }

  /**
   * Makes a VM at `a` that `b` may take over, as an operator of each does; `isLate`: other sites hear
   * of it only when it runs.
   */
  async makeGuest(wish: GuestWish, { isLate = false } = {}): Promise<void> {
    const specPath = (stage: MoveStage): string => {
      const path = join(stage.lab.directories.data, `${wish.name}.json`);
      writeFileSync(path, JSON.stringify(stage.spec(wish)));
      return path;
    };
    await this.ask(this.a, 'vm', 'create', '--spec', specPath(this.a),
      '--host', this.a.lab.host(1).name, ...(isLate ? [] : ['--recovery', siteB]));
    await this.ask(this.b, 'site', 'expect', `${siteA}/${wish.name}`, '--spec', specPath(this.b));
    if (isLate) await this.ask(this.a, 'vm', 'reprotect', wish.name, '--recovery', siteB);
  }

  /** A command of an operator that has to succeed; its JSON. */
  async ask(stage: MoveStage, ...args: string[]): Promise<Record<string, unknown>> {
    const said = await askOperator(stage, ...args, '--json');
    const result = JSON.parse(said.trim().split('\n').at(-1) ?? '{}') as Record<string, unknown>;
    if (result['ok'] === true) return result;
    throw new Error(`novacron ${args.join(' ')}: ${said}`);
  }

  /** Every process of `a` ends at once, those that run its VMs too. The answer begins them again. */
  async loseA(): Promise<() => Promise<void>> {
    const on = await powerOffAll(this.a.lab);
    return () => on(async () => {
      await this.voices.start(siteA);
      await this.a.meetLedger();
    });
  }
}
