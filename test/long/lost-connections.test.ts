/** Moves whose connections are gone for good: they were reset, or a host has another address. */
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { runCommand } from '../../lab/command.ts';
import { labNetworks, type LabHost } from '../../lab/network/plan.ts';
import { labPorts } from '../../lab/ports.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { dropIncoming, renumber, setAddress } from '../support/migration-network.ts';
import { completed, MoveStage, stageMsMax } from '../support/move-stage.ts';
import { moveToPostCopy } from '../support/post-copy-move.ts';
import { ResumedMoves } from '../support/resumed-move.ts';

/** After so long TCP itself gives a connection up: a guest must not wait for that. */
const tcpGivesUpMs = 30_000;

describeInLab('a move goes on', () => {
  let stage: MoveStage;
  let moves: ResumedMoves;
  let octet = 60;
  /** Where the runners listen, if not where they began. */
  const listening = new Map<string, string>();

  beforeAll(async () => {
    // Codecs are chosen by how busy the machine is: with them no two moves send as many bytes.
    stage = await MoveStage.raise({ hostCount: 2, hostSettings: { switchedOff: ['encoding'] } });
    moves = await ResumedMoves.make(stage, 143);
  }, stageMsMax);
  afterEach(() => stage.endOpenMove(moves.guest.vm), stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  const resetLanes = async ({ namespace }: LabHost): Promise<void> => {
    const reset = await runCommand(['ss', '-N', namespace, '-HtnK', `dport = :${labPorts.lanes}`]);
    expect(reset, 'ss -K needs CONFIG_INET_DIAG_DESTROY').toContain('ESTAB');
  };

  it.each(['disk', 'memory'] as const)('when all its lanes are reset, %s', async (phase) => {
    const { sentAgain, isSameAttempt } = await moves.move({
      fault: `lanes reset, ${phase}`, phase, happens: resetLanes });
    expect(isSameAttempt).toBe(true);
    expect(sentAgain).toBeLessThan(0.1);
  });

  it('in the same attempt when all lanes of a VM without disks are reset', async () => {
    const guest = await stage.guest({ name: 'diskless', octet: 144, dataMib: 32 });
    onTestFinished(() => guest.discard());
    const [before, target] = [await guest.begin(), await guest.otherHost()];
    const { migration, outcome } = await stage.move({
      vm: guest.vm, target: target.name, policy: { bandwidthBytesPerSecond: 8_000_000 } });
    await stage.untilSent(migration);
    await resetLanes(await guest.host());
    // A fresh attempt would have found something at the target.
    expect((await completed(outcome)).figures.bytesHeld ?? 0).toBe(0);
    await guest.expectAt(target, before, 1);
  });

  const freshAddress = (): string => `${labNetworks.migration}.${octet++}`;
  const change = {
    source: (host: LabHost): Promise<void> => {
      // It is the next move's target.
      onTestFinished(() => setAddress(host, listening.get(host.name) ?? host.migrationAddress));
      return setAddress(host, freshAddress());
    },
    target: (host: LabHost): Promise<void> => {
      const address = freshAddress();
      listening.set(host.name, address);
      return renumber(stage, host, address);
    },
  };

  describe.each([['TCP', 'udp'], ['QUIC', 'tcp']])('by %s', (transport, dropped) => {
    beforeAll(() => dropIncoming(stage, `meta l4proto ${dropped}`));

    it.each(['source', 'target'] as const)('at another address of its %s', async (side) => {
      const { sentAgain } = await moves.move({
        fault: `${transport}, ${side} at another address`, phase: 'memory',
        happens: (source, target) => change[side]({ source, target }[side]),
      });
      expect(sentAgain).toBeLessThan(0.1);
    });

    it.each(['source', 'target'] as const)('in post-copy at another of its %s', async (side) => {
      const { before, hosts, outcome } = await moveToPostCopy(moves.guest);
      await change[side](hosts[side]);
      const changedMs = performance.now();
      expect((await outcome).kind).toBe('completed');
      const tookMs = Math.round(performance.now() - changedMs);
      console.info(`${transport}, post-copy, ${side} at another address: over after ${tookMs} ms`);
      await moves.guest.expectAt(hosts.target, before, 1);
      expect(tookMs).toBeLessThan(tcpGivesUpMs);
    });
  });
});
