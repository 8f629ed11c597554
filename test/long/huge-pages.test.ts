/** A guest between a host with huge pages and one without, and under a runner that died. */
import { spawn } from 'node:child_process';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { release } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { guestPagesOf } from '../../lab/bench/guest/huge-pages.ts';
import { Lab } from '../../lab/lab.ts';
import { scriptPath } from '../../lib/installation.ts';
import { suitsHugePages } from '../../lib/memory-mount.ts';
import { findVmms } from '../../runners/hypervisor/vmm-processes.ts';
import { describeWith, missingForLab } from '../support/lab-needs.ts';
import { completed, MoveStage, stageMsMax } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';
import { moveToPostCopy } from '../support/post-copy-move.ts';

const missing = [...missingForLab(), ...suitsHugePages(release()) ? [] : ['Linux 6.12 or 6.18']];

describeWith('huge pages on h1 and small ones on h2', missing, () => {
  let stage: MoveStage;
  let guest: StageGuest;
  async function vmm() {
    const directory = join(stage.lab.directories.memory, 'h1');
    const memoryPath = join(directory, readdirSync(directory).find((name) => name.endsWith('.ram'))!);
    const vmmPid = (await findVmms(directory)).map(({ pid }) => pid)
      .find((pid) => readFileSync(`/proc/${pid}/maps`, 'utf8').includes(memoryPath));
    return { vmmPid, memoryPath, memoryBytes: statSync(memoryPath).size };
  }
  const readShare = async () => {
    const { vmmPid, memoryBytes } = await vmm();
    return guestPagesOf(readFileSync(`/proc/${vmmPid}/smaps`, 'utf8'), memoryBytes).hugePageShare;
  };
  const hugeShare = () => expect.poll(readShare, { timeout: 60_000, interval: 200 });
  afterEach(async () => console.log(`share of the guest on huge pages: ${await readShare()}`));

  beforeAll(async () => {
    stage = await MoveStage.composeIn(await Lab.raise({ hostCount: 2, smallPages: 'h2' }), {});
    guest = await stage.guest({ name: 'web', octet: 120 });
  }, stageMsMax);
  afterAll(() => stage?.lower(), stageMsMax);

  it('a new runner restores the huge mappings that a dead one left split', async () => {
    await hugeShare().toBeGreaterThan(0.9);
    const runner = stage.process('host-h1');
    await runner.kill();
    const tracker = spawn(process.execPath, ['--input-type=module', '--eval', `
      import { openMemoryEngine } from '${scriptPath('runners/data-plane/memory-engine.ts')}';
      globalThis.probe = openMemoryEngine().gaugeGuest(${JSON.stringify({ ...await vmm(), durationMs: 60_000 })});
      await probe.reading;`], { stdio: 'inherit' });
    await hugeShare().toBeLessThan(0.1);
    tracker.kill('SIGKILL');
    await stage.restart(runner);
    await hugeShare().toBeGreaterThan(0.9);
  });

  it('the guest is on huge pages again after a round trip', async () => {
    await guest.moveAndExpect({});
    await guest.moveAndExpect({});
    await hugeShare().toBeGreaterThan(0.9);
  });

  it('and after one by post-copy', async () => {
    for (let trip = 0; trip < 2; trip += 1) {
      const { before, hosts, outcome } = await moveToPostCopy(guest);
      await completed(outcome);
      await guest.expectAt(hosts.target, before, 1);
    }
    await hugeShare().toBeGreaterThan(0.8);
  });
});
