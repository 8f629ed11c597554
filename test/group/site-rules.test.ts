/** Sites that answer differently accuse each other, so no change of the rules goes unnoticed. */
import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { cheapSignatures } from '../../lab/sim/cheap-signatures.ts';
import { Random } from '../../lab/sim/random.ts';
import type { SiteName, SiteVm } from '../../contracts/identity.ts';
import type { SiteEvent, SiteVerdict } from '../../contracts/sites/ownership.ts';
import { groupVersion } from '../../runners/group/pbft/message-schema.ts';
import { SiteTable, lapseText, quiescedText } from '../../runners/group/sites/site-ownership.ts';

const sites = ['a', 'b', 'c', 'd'] as SiteName[];
const digest = '5'.repeat(64);

test('whoever changes what sites answer or keep raises the version of their messages', () => {
  const random = new Random(1);
  const table = new SiteTable({ sites, signatures: cheapSignatures(0) });
  const hash = createHash('sha256');
  const accepted = new Set<string>();
  // The history must stay as it is: whatever changes here changes the answers, too.
  for (let step = 0; step < 2_000; step += 1) {
    const vm = random.pick(['a/one', 'b/two'] as SiteVm[]);
    const member = random.below(4);
    const { entry } = JSON.parse(
      table.execute(JSON.stringify({ kind: 'read', vm }), { member })) as SiteVerdict;
    const { epoch = 0, owner = sites[0]!, naming } = entry ?? {};
    const { lease, lostCount } = table.standingOf(owner);
    const signedBy = (text: string) => (signer: number) =>
      ({ member: signer, signature: cheapSignatures(signer).sign(text) });
    const target = random.pick(sites);
    const handOver = { vm, epoch, target: sites[member]!, digest };
    const event = random.pick<SiteEvent>([
      { kind: 'read', vm }, { kind: 'look', vms: [vm] }, { kind: 'abort', vm, epoch },
      { kind: 'renew', lostCount: table.standingOf(sites[member]!).lostCount, nonce: '0'.repeat(16) },
      { kind: 'renew', lostCount, nonce: '0'.repeat(16) },
      { kind: 'create', vm, epoch, recovery: [target] }, { kind: 'delete', vm, epoch },
      { kind: 'protect', vm, epoch, recovery: [target], naming: naming?.number ?? 0 },
      { kind: 'standby', vm, is: random.pick(['ready', 'no-room', 'no-host'] as const) },
      { kind: 'offer', vm, epoch, target }, { kind: 'take', vm, epoch },
      { kind: 'commit', vm, epoch, digest,
        quiesced: signedBy(quiescedText(handOver))(sites.indexOf(owner)).signature },
      { kind: 'failover', vm, epoch, lapse: { site: owner, lease,
        signatures: [0, 1].map(signedBy(lapseText({ site: owner, lease }))) } },
    ]);
    const answer = table.execute(JSON.stringify(event), { member });
    if ((JSON.parse(answer) as { accepted: boolean }).accepted) accepted.add(event.kind);
    hash.update(answer).update(table.snapshot());
  }
  expect(accepted.size).toBe(12);
  expect({ groupVersion, answers: hash.digest('hex') }).toEqual({
    groupVersion: 2,
    answers: 'ac09535c73ee5f703a555498f521465bf3b3171131781adf499c10888404df83',
  });
});
