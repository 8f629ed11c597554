import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { backupFileName, type BackupNote } from '../../contracts/status/cluster-backup.ts';
import { BackupStore } from './store.ts';

const note = (host: string, takenAtMs: number): BackupNote => ({
  version: 1, host, cluster: 'c', keyId: 'k', ledgerIndex: 1, warnings: [], newestOffMachine: null,
  newest: { name: backupFileName({ series: '0000abcd', takenAtMs, isBeforeUpgrade: false }), takenAtMs, bytes: 1, copies: [] },
});

it('notes the newest backup of any control machine, and this machine\'s own', async () => {
  const store = new BackupStore(mkdtempSync(join(tmpdir(), 'novacron-notes-')));
  onTestFinished(() => rmSync(store.directory, { recursive: true }));
  await store.writeOwnNote(note('h1', 1));
  await store.writeNote(note('h2', 3));
  await store.writeNote(note('h3', 2));
  expect([await store.readNote(), await store.readOwnNote('h1')]).toEqual([note('h2', 3), note('h1', 1)]);
  await store.writeNote(note('h2', Date.now() + 3_600_000));
  await store.writeNote(note('h3', 4));
  expect(await store.readNote()).toEqual(note('h3', 4));
  await store.removeNote();
  expect(await store.readOwnNote('h1')).toBeNull();
});
