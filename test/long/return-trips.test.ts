/**
 * A guest that comes back to a host finds what was kept of it there: only the difference goes over
 * the link, whatever has become of the kept files and of the runner meanwhile.
 */
import { closeSync, openSync, readdirSync, statSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { TransferStats } from '../../contracts/migration.ts';
import { mib } from '../../contracts/units.ts';
import { hostStateDirectory } from '../../lab/compose.ts';
import type { LabHost } from '../../lab/network/plan.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { lightLoad, MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';

const load = { ...lightLoad, diskBytesPerSecond: 1_000_000 };
/** A host asks the ledger once a minute whether VMs that left still exist. */
const forgottenMsMax = 90_000;

describeInLab('return trips', () => {
  let stage: MoveStage;
  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, baselines: true });
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  const keptOn = (host: LabHost, { vm }: StageGuest): string[] => [
    join(stage.lab.directories.memory, host.name), join(hostStateDirectory(stage.lab, host), 'vms'),
  ].map((place) => join(place, '.baselines')).flatMap((folder) => readdirSync(folder)
    .filter((name) => name.startsWith(`${vm}.`)).map((name) => join(folder, name)));

  /** Turns a bit in every megabyte. */
  function spoil(path: string): void {
    const file = openSync(path, 'r+');
    for (let at = 99; at < statSync(path).size; at += mib) {
      writeSync(file, Buffer.from([0x5a]), 0, 1, at);
    }
    closeSync(file);
  }

  describe.each([['raw', 112], ['qcow2', 113]] as const)('with a %s disk', (format, octet) => {
    let guest: StageGuest;
    let first: TransferStats;
    beforeAll(async () => {
      guest = await stage.guest({
        name: `returner-${octet}`, octet, dataMib: 48, commandLine: 'novacron.disk=4M',
        disk: {
          format, sizeBytes: 1024 * mib,
          sourceImage: format === 'raw' ? stage.image.dataRaw : stage.image.dataQcow2,
        },
      });
    }, stageMsMax);

    it('a first move sends everything, and its source keeps it', async () => {
      const source = await guest.host();
      first = (await guest.moveAndExpect({ load })).figures;
      expect(first.bytesHeld).toBe(0);
      expect(first.bytesOnWire).toBeGreaterThan(48 * mib);
      expect(keptOn(source, guest)).toHaveLength(2);
    });

    it('the way back costs a fraction, with another runner there', async () => {
      const [source, target] = [await guest.host(), await guest.otherHost()];
      await stage.killAndRestart(`host-${target.name}`);
      const { figures } = await guest.moveAndExpect({ load });
      console.info(`${format}: ${(first.bytesOnWire / 1e6).toFixed(1)} MB there, `
        + `${(figures.bytesOnWire / 1e6).toFixed(1)} MB back, ${figures.bytesHeld} bytes held`);
      expect(figures.bytesOnWire).toBeLessThan(first.bytesOnWire / 3);
      expect(figures.bytesHeld).toBeGreaterThan(48 * mib);
      expect([keptOn(target, guest).length, keptOn(source, guest).length]).toEqual([0, 2]);
    });

    it('spoilt files cost bytes, and nothing else', async () => {
      for (const path of keptOn(await guest.otherHost(), guest)) spoil(path);
      const { figures } = await guest.moveAndExpect({ load });
      expect(figures.bytesOnWire).toBeLessThan(first.bytesOnWire);
    });

    it('nothing is kept of a VM that is deleted', async () => {
      await guest.discard();
      await until('both hosts have forgotten it', () =>
        stage.lab.plan.hosts.every((host) => keptOn(host, guest).length === 0) || null,
      forgottenMsMax);
    });
  });
});
