import { Readable } from 'node:stream';
import { expect, it, vi } from 'vitest';
import { prepareDirectory } from './new-directory.ts';

const statfs = vi.hoisted(() => vi.fn());
vi.mock('node:fs/promises', async (original) => ({ ...await original<object>(), statfs }));
vi.mock('node:fs', async (original) => ({ ...await original<object>(), existsSync: () => true }));
vi.mock('node:net', () => ({ connect: () => ({ end: () => Readable.from(['root does not own it']) }) }));
vi.mock('../../../client/recovery/add-repository.ts', () => ({}));

it.each([
  ['NFS', 0x6969, /root_squash.*On the file server.*chown nobody:60900.*chmod 2770/],
  ['ext4', 0xef53, /root does not own it.*repository add/],
])('says what to do when root is refused on %s', async (_, type, advice) => {
  vi.spyOn(process, 'getuid').mockReturnValue(1_000);
  statfs.mockResolvedValue({ type });
  await expect(prepareDirectory('offsite', '/nonexistent/backups')).rejects.toThrow(advice);
});
