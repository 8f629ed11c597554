/** A group of sites in memory: its real rules, and a datacentre that is the site `b` of them. */
import { siteVm } from '../../../contracts/identity.ts';
import type { SiteName, VmName } from '../../../contracts/identity.ts';
import type { SiteEvent, SiteVerdict } from '../../../contracts/sites/ownership.ts';
import { cheapSignatures } from '../../../lab/sim/cheap-signatures.ts';
import { groupView } from '../../support/group-view.ts';
import { SiteTable, lapseText } from '../../../runners/group/sites/site-ownership.ts';
import type { FakeDatacentre } from './fake-datacentre.ts';

const names = ['a', 'b', 'c', 'd'] as SiteName[];
export const [siteA, siteB, siteC] = names as [SiteName, SiteName, SiteName];

export class FakeSites {
  /** The others have seen the last lease of `a` end. */
  isGone = true;
  /** Sites that are proven to lie. */
  readonly liars: SiteName[] = [];
  private readonly centre: FakeDatacentre;
  private readonly table = new SiteTable({ sites: names, signatures: cheapSignatures(0) });

  constructor(centre: FakeDatacentre) {
    this.centre = centre;
    centre.site = {
      name: siteB,
      ask: async (event) => ({ verdict: this.ask(siteB, event) }),
      lapse: async (site) => {
        const { lease } = this.table.standingOf(site);
        return !this.isGone ? null : { site, lease, signatures: [1, 2].map((member) =>
          ({ member, signature: cheapSignatures(member).sign(lapseText({ site, lease })) })) };
      },
      look: async () => groupView(siteB, names, this.liars),
    };
  }

  ask(site: SiteName, event: SiteEvent): SiteVerdict {
    const member = names.indexOf(site);
    return JSON.parse(this.table.execute(JSON.stringify(event), { member })) as SiteVerdict;
  }

  /** Site a has made it for these, and b knows its spec. */
  async madeByA(vm: VmName, recovery: readonly SiteName[] = [siteB]): Promise<void> {
    this.ask(siteA, { kind: 'create', vm: siteVm(siteA, vm), epoch: 0, recovery });
    this.ask(siteA, { kind: 'renew', lostCount: 0, nonce: '0'.repeat(16) });
    const [verdict] = await this.centre.control.propose([
      { kind: 'expect', vm, of: siteVm(siteA, vm), spec: this.centre.spec(vm) }]);
    if (verdict?.accepted !== true) throw new Error(JSON.stringify(verdict));
  }
}
