/** The services' access to a repository in a directory. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { runCommand } from '../../lab/command.ts';
import { giveToGroup, rootFileSystemNotices } from '../../lib/repository/shared-directory.ts';
import { commitWrite, directoryRepository, noise, openWriter } from './fixtures.ts';

it('warns of a directory on the root file system, but not of a mount or a bucket', async () => {
  expect(await rootFileSystemNotices('local', 'file:///etc')).toEqual([expect.stringMatching(/root file system.*remove local/)]);
  for (const url of ['file:///proc', 's3://bucket/prefix']) expect(await rootFileSystemNotices('far', url)).toEqual([]);
});

it('gives the group everything that a repository holds', async () => {
  const { repository, directory } = await directoryRepository();
  await commitWrite(await openWriter(repository), 0, noise(1, 4096));
  await repository.appendRecord({ series: 'policy', number: 1, record: {} });
  await repository.rotateKey('1'.repeat(64));
  await runCommand(['chmod', '-R', 'g=', directory]);
  await giveToGroup(directory, statSync(directory).gid);
  const all = readdirSync(directory, { recursive: true, encoding: 'utf8' });
  expect(all).toEqual(expect.arrayContaining(['keys', 'records', 'vms']));
  expect(all.filter((path) => (statSync(join(directory, path)).mode & 0o060) !== 0o060)).toEqual([]);
});
