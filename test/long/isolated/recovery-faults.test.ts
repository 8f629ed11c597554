/**
 * Thirty recoveries between two sites, with kills and cuts around them: five rounds of six VMs, half
 * of them witnessed, in alternating directions. Each VM keeps a list of the rounds that it has run.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { vmName } from '../../../contracts/identity.ts';
import type { RecoveryRow } from '../../../contracts/recovery/recovery.ts';
import { mib } from '../../../contracts/units.ts';
import { specOf } from '../../../lab/bench/engines/direct.ts';
import { imageDirectory } from '../../../lab/compose.ts';
import { placeGuestImage } from '../../../lab/guest-image.ts';
import { CopyWatch } from '../../../lab/scenarios/dr/copy-watch.ts';
import { RecoverySites, repository } from '../../../lab/scenarios/dr/recovery-sites.ts';
import type { Reply, Site } from '../../../lab/scenarios/dr/recovery-sites.ts';
import { retryOnError } from '../../../lib/poll.ts';
import { describeInLab } from '../../support/lab-needs.ts';

const vms = ['m0', 'm1', 'm2', 'w0', 'w1', 'w2'].map((name, index) =>
  ({ vm: vmName(name), address: `198.18.1.${20 + index}`, isWitnessed: name.startsWith('w') }));
const word = ['--fence', 'the test says so', '--yes'];

/** `expect.poll` is not available in hooks. */
const eventually = (check: () => Promise<void>, intervalMs = 500): Promise<void> =>
  retryOnError(check, { timeoutMs: 240_000, intervalMs });

let sites: RecoverySites;
let both: readonly [Site, Site];
let copies: CopyWatch;
let plan: string;

const redis = (address: string, command: string): Promise<string> => sites.askRedis(address, command);

/** Appends to each VM's list, and returns once the repository has that. */
async function record(site: Site, round: number): Promise<void> {
  for (const { address } of vms) {
    await eventually(async () => expect(await redis(address, 'LLEN rounds')).toBe(`:${round}\r\n+OK\r\n`));
    expect(await redis(address, `RPUSH rounds ${round}`)).toBe(`:${round + 1}\r\n+OK\r\n`);
  }
  const writtenAtMs = Date.now();
  await eventually(async () => {
    const { vms: rows } = await site.run<{ vms: RecoveryRow[] }>('recover', plan, '--dry-run');
    expect(Math.min(...rows.map(({ survey }) => survey?.pointTakenAtMs ?? 0))).toBeGreaterThan(writtenAtMs);
  }, 3_000);
}

/** Repeats a refusal: a write that was under way at a cut restarts the required silence. */
async function recover(site: Site): Promise<Reply<{ vms: RecoveryRow[] }>> {
  const reply = await site.attempt<{ vms: RecoveryRow[] }>('recover', plan, ...word);
  return reply.failure?.code === 'recovery/alive' ? recover(site) : reply;
}

/** Resolves once the site's ledger has the first VM again: all seals are written, or about to be. */
const whenRecorded = (site: Site): Promise<void> => eventually(async () => {
  const entry = await site.ledger.readVm(vmName('m0'));
  expect(entry !== null && entry.ceded === undefined).toBe(true);
}, 100);

interface Round {
  readonly name: string;
  /** False if the operator's `--fence` is untrue, so that only witnessed VMs are promised one copy. */
  readonly isFenced: boolean;
  readonly play: (from: Site, to: Site) => Promise<void>;
}
const silence = (): Promise<void> => sleep(17_000);

const rounds: readonly Round[] = [{
  name: 'a site loses power, and two operators recover at once', isFenced: true,
  play: async (from, to) => {
    const powerOn = await from.powerOff();
    await silence();
    const replies = await Promise.all([recover(to), recover(to)]);
    const winners = replies.filter((reply) => reply.vms.some(({ state, fencing }) =>
      state !== 'unchanged' && fencing !== 'none'));
    expect(winners, JSON.stringify(replies)).toMatchObject([{ ok: true }]);
    await powerOn();
  },
}, {
  name: 'a running site is cut off, and the recovering worker is killed', isFenced: false,
  play: async (from, to) => {
    const mend = await sites.cutFromStore(from);
    await silence();
    const [reply] = await Promise.all([recover(to), whenRecorded(to).then(() => to.restart('control'))]);
    expect(reply).toMatchObject({ ok: true });
    await mend();
  },
}, {
  name: 'the power returns during the recovery', isFenced: true,
  play: async (from, to) => {
    const powerOn = await from.powerOff();
    await silence();
    const [reply] = await Promise.all([recover(to), whenRecorded(to).then(powerOn)]);
    expect(reply).toMatchObject({ ok: true });
  },
}, {
  name: 'both runners are killed during a planned failover', isFenced: true,
  play: async (from, to) => {
    const firstStop = eventually(async () => expect(copies.sample().length).toBeLessThan(vms.length), 100);
    await Promise.all([from.attempt('handover', plan), firstStop.then(() => from.restart(from.runner))]);
    await from.run('handover', plan);
    const [reply] = await Promise.all([
      to.attempt('recover', plan), whenRecorded(to).then(() => to.restart(to.runner))]);
    expect(reply).toMatchObject({ ok: true });
  },
}, {
  name: 'a runner is killed under its VMs, and returns cut off', isFenced: false,
  play: async (from, to) => {
    await from.lab.started(from.runner).kill();
    const mend = await sites.cutFromStore(from);
    await silence();
    const [reply] = await Promise.all([recover(to), from.restart(from.runner)]);
    expect(reply).toMatchObject({ ok: true });
    await mend();
  },
}];

describeInLab('recoveries with kills and cuts', () => {
  beforeAll(async () => {
    sites = await RecoverySites.raise();
    copies = new CopyWatch(sites.labs);
    both = await sites.compose({ link: { rateBytesPerSecond: null, rttMs: 10, lossShare: 0 } });
    const [first] = both;
    const image = placeGuestImage(imageDirectory(first.lab));
    plan = first.file('plan', { name: 'all', repository, vms: vms.map(({ vm }) => ({ name: vm })) });
    await Promise.all(vms.map(async ({ vm, address, isWitnessed }, index) => {
      const spec = specOf({ vm, image, guest: {
        address: `${address}/24`, macAddress: `52:4e:43:00:02:0${index}`, vcpuCount: 1,
        memoryBytes: 192 * mib, diskBytes: 32 * mib,
        commandLine: `${image.kernelCommandLine} novacron.ip=${address}/24 novacron.pattern=1M`,
      } });
      await first.run('vm', 'create', '--spec',
        first.file(vm, { ...spec, failover: isWitnessed ? 'automatic' : 'none' }));
      await first.run('protect', vm, '--to', repository, '--rpo', '10s',
        '--fencing', isWitnessed ? 'witness' : 'manual');
    }));
    await record(first, 0);
  }, 600_000);

  afterAll(async () => {
    copies.close();
    await sites.lower();
  }, 120_000);

  it.each(rounds.map((round, index) => ({ ...round, index })))('$name', async ({ play, isFenced, index }) => {
    const [from, to] = index % 2 === 0 ? both : [both[1], both[0]];
    await play(from, to);
    await eventually(async () =>
      expect((await from.ledger.listVms()).filter(({ ceded }) => ceded !== undefined)).toHaveLength(vms.length));
    await record(to, index + 1);
    expect(copies.sample().toSorted()).toEqual(vms.map(({ vm }) => vm));
    for (const { vm, isWitnessed } of vms) {
      const countMax = copies.takeCountMax(vm);
      // The second copy under an untrue word also shows that the watch would see one.
      expect(countMax, vm).toBe(isFenced || isWitnessed ? 1 : 2);
    }
  }, 900_000);

  it('leaves one chain of branches for each VM', async () => {
    for (const { vm } of vms) {
      const branches = await sites.branchesOf(vm);
      const chain = branches.filter(({ salvage }) => !salvage).toSorted((a, b) => a.branch.localeCompare(b.branch));
      expect(chain).toHaveLength(rounds.length + 1);
      expect(chain.map(({ seal }) => seal?.successor)).toEqual([...chain.slice(1).map(({ branch }) => branch), undefined]);
      expect(chain.slice(1).map(({ parent }) => [parent?.branch, parent?.sequence]))
        .toEqual(chain.slice(0, -1).map(({ newest }) => [newest?.branch, newest?.sequence]));
    }
  }, 120_000);
});
