/** Real guests that go by QUIC without being told to: where TCP is blocked, and where it is slow. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { cutLink } from '../../lab/faults/inject/power.ts';
import { withoutBbr } from '../../lab/network/network.ts';
import { startWan, wanDevice } from '../../lab/network/wan.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { dropIncoming } from '../support/migration-network.ts';
import { completed, MoveStage, stageMsMax } from '../support/move-stage.ts';
import { moveToPostCopy } from '../support/post-copy-move.ts';
import { ResumedMoves } from '../support/resumed-move.ts';

const allButUdp = 'meta l4proto != udp';

describeInLab('behind a firewall a move', () => {
  let stage: MoveStage;
  let moves: ResumedMoves;

  beforeAll(async () => {
    // Codecs are chosen by how busy the machine is: with them no two moves send as many bytes.
    stage = await MoveStage.raise({ hostCount: 2, hostSettings: { switchedOff: ['encoding'] } });
    moves = await ResumedMoves.make(stage, 141);
  }, stageMsMax);
  afterEach(() => stage.endOpenMove(moves.guest.vm), stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  it.each([
    ['only UDP passes', allButUdp, {}, { name: 'quic', reason: 'tcp-blocked' }],
    ['QUIC is asked for', allButUdp, { transport: 'quic' }, { name: 'quic', reason: 'asked' }],
    ['both pass', null, {}, { name: 'tcp', reason: 'default' }],
  ] as const)('brings memory and disk whole where %s', async (_, dropped, policy, transport) => {
    await dropIncoming(stage, dropped);
    const { figures, exactness } = await moves.guest.moveAndExpect({ policy });
    console.info(JSON.stringify({ figures, exactness }));
    expect(figures.transport).toEqual(transport);
  });

  it.each([1, 15])('goes on by QUIC after a cut of %i s', async (seconds) => {
    await dropIncoming(stage, allButUdp);
    const { sentAgain } = await moves.move({
      fault: `QUIC, cut for ${seconds} s`, phase: 'memory',
      happens: async (source) => {
        const mend = await cutLink(stage.lab, source, 'data');
        await sleep(seconds * 1_000);
        await mend();
      },
    });
    expect(sentAgain).toBeLessThan(0.1);
  });

  it('ends its post-copy by QUIC when TCP is blocked in the middle of it', async () => {
    await dropIncoming(stage, null);
    const { before, hosts, outcome } = await moveToPostCopy(moves.guest);
    await dropIncoming(stage, allButUdp);
    await completed(outcome);
    await moves.guest.expectAt(hosts.target, before, 1);
  });

  it('ends its post-copy by QUIC when the runner of its source is killed', async () => {
    await dropIncoming(stage, allButUdp);
    const { before, hosts, outcome } = await moveToPostCopy(moves.guest);
    await stage.killAndRestart(`host-${hosts.source.name}`);
    expect((await outcome).kind).toBe('completed');
    await moves.guest.expectAt(hosts.target, before, 1);
  });
});

describeInLab('on a path that loses 5 %, from a host without BBR, a move', () => {
  it('finds QUIC to be faster and changes over', async () => {
    const seed = Number(process.env['NOVACRON_TEST_SEED'] ?? Date.now() % 1e6);
    console.info(`seed ${seed}`);
    const stage = await MoveStage.raise({
      hostCount: 2,
      prepare: async (lab) => {
        await startWan(lab, { rateBytesPerSecond: 12_500_000, rttMs: 50, lossShare: 0.05, seed });
        await withoutBbr(lab.host(1), wanDevice);
      },
    });
    try {
      const guest = await stage.guest({ name: 'lossy', octet: 142, dataMib: 64 });
      const { figures } = await guest.moveAndExpect({ policy: { downtimeBudgetMs: 2_000 } });
      console.info(JSON.stringify(figures));
      expect(figures.transport).toMatchObject({ name: 'quic', reason: 'measured' });
    } finally {
      await stage.lower();
    }
  });
});
