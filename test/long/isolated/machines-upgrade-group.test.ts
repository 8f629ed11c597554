/** `novacron upgrade` where an operator has grown the ledger of a 0.2.0 cluster to three members. */
import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { LedgerGroupView } from '../../../contracts/ledger-group.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { version } from '../../../lib/installation.ts';
import { stopAtFirstFailure } from '../../support/dependent-cases.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import { formReleasedCluster, printed, serviceReleases } from '../../support/released-machines.ts';

const patiently = { timeout: 120_000, interval: 1_000 };
/** Release 0.2.0 has no command `novacron-ledger`. */
const ledger = '/opt/novacron/node_modules/.bin/node /opt/novacron/runners/ledger/main.js';
const startThird = `systemd-run --unit third ${ledger} serve --config /etc/third.json`;

describeInLab('a replicated ledger of release 0.2.0', () => {
  let tier: FastTier;
  let h1: Machine;
  let h2: Machine;

  const read = (machine: Machine, path: string) =>
    JSON.parse(readFileSync(machine.path(path), 'utf8')) as { ledger: object };
  const members = async () => (await h1.novacron<Partial<LedgerGroupView>>('group status')).members ?? [];
  const awaitAllMembers = () => expect.poll(async () =>
    (await members()).filter(({ silentForMs }) => silentForMs < 1_000).length, patiently).toBe(3);

  /** As docs/operations/ledger.md describes. The third member runs on h1, outside the units. */
  async function growLedger(): Promise<void> {
    const places = [
      { machine: h1, name: 'h1', port: 7400, path: '/etc/novacron/ledger.json', stateDir: '/var/lib/novacron-ledger/group' },
      { machine: h2, name: 'two', port: 7400, path: '/etc/novacron/ledger.json', stateDir: '/var/lib/novacron-ledger' },
      { machine: h1, name: 'three', port: 7401, path: '/etc/third.json', stateDir: '/var/lib/third' }];
    const all = places.map(({ machine: { address }, name, port }, at) => ({ id: at + 1, name, address, port: port + 20 }));
    await h1.run(`for name in two three; do novacron cert issue ledger/$name --out /media/tls; done
      cp /etc/novacron/tls/{ca.pem,revoked.json} /media/tls; chmod -R a+rX /media/tls
      novacron services stop; ${ledger} backup --config /etc/novacron/ledger.json --to /root/ledger`);
    const first = read(h1, '/etc/novacron/ledger.json');
    places.forEach(({ machine, name, port, path, stateDir }, at) => writeFileSync(machine.path(path), JSON.stringify({
      ...first, stateDir, metrics: null, listen: { address: machine.address, port },
      group: { id: at + 1, founders: [1], members: all, listen: { address: machine.address, port: port + 20 } },
      ...at > 0 && { revokedPath: '/media/tls/revoked.json', tls: {
        certPath: `/media/tls/ledger-${name}.pem`, keyPath: `/media/tls/ledger-${name}-key.pem`, caPath: '/media/tls/ca.pem' } },
    })));
    const others = places.slice(1).map(({ machine: { address }, port }) => ({ address, port }));
    const clients = [[h2, 'host'], ...['host', 'control', 'operator', 'api-operator'].map((name) => [h1, name] as const)] as const;
    for (const [machine, name] of clients) {
      const path = `/etc/novacron/${name}.json`;
      const config = read(machine, path);
      writeFileSync(machine.path(path), JSON.stringify({ ...config, ledger: { ...config.ledger, others } }));
    }
    await h2.run('useradd --system --user-group novacron-ledger; systemctl enable --now novacron-ledger; systemctl restart novacron-runner');
    await h1.run(`novacron group restore --ledger /etc/novacron/ledger.json --from /root/ledger --complete
      chown -R novacron-ledger: /var/lib/novacron-ledger
      ${startThird}; novacron services start; novacron group members 1,2,3`);
  }

  stopAtFirstFailure();
  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 2, system: 'bare' });
    [h1, h2] = [tier.machine(1), tier.machine(2)];
    const deb = await formReleasedCluster(tier);
    await growLedger();
    await Promise.all(tier.machines.map((machine) => machine.run(`dpkg --install ${deb}`)));
  }, 1_200_000);
  afterAll(() => tier?.lower());

  it('is not upgraded while its majority needs this member', async () => {
    await h2.run('pid=$(systemctl show --value --property=MainPID novacron-ledger); kill -STOP $pid; echo $pid >stopped');
    await expect.poll(async () => (await members())[1]?.silentForMs, patiently).toBeGreaterThan(3_000);
    expect(await printed(h1, 'novacron upgrade')).toMatch(/Bring back two first.*exit 3$/s);
    await h2.run('kill -CONT $(cat stopped)');
    await awaitAllMembers();
  });

  it('hands the lead over, and holds the other services back for the other members', async () => {
    await h1.run('novacron group transfer --to h1');
    expect(await printed(h1, 'novacron upgrade')).toMatch(/transferring leadership.*members two, three must run.*exit 4$/s);
    expect(await serviceReleases(h1)).toMatchObject({ ledger: version, control: '0.2.0', api: '0.2.0' });
  });

  it('upgrades the member on a joined host, and takes the word for one that is not', async () => {
    expect(await printed(h2, 'novacron upgrade')).toMatch(/member 2.*exit 0$/s);
    expect(await printed(h1, 'novacron upgrade')).toMatch(/members three must run.*exit 4$/s);
    await h1.run('systemctl restart third');
    await awaitAllMembers();
    expect(await printed(h1, 'novacron upgrade --members-upgraded; novacron status')).toMatch(/h1 is upgraded/);
    for (const machine of tier.machines) {
      expect(new Set(Object.values(await serviceReleases(machine)))).toEqual(new Set([version]));
    }
  });
});
