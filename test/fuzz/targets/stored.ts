/** Files of our own formats, which users bring back from elsewhere. */
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { fileWith, withTarChecksums, type Targets } from '../target.ts';

const key = Buffer.alloc(32, 1);

export const storedTargets: Targets = {
  'cluster-backup': async () => {
    const { packBackup, readBackupFile } = await import('../../../infra/cluster/backup/archive.ts');
    const { decrypt, encrypt } = await import('../../../infra/cluster/backup/cipher.ts');
    const backup = await buffer(packBackup([{ name: 'state/a', path: fileWith('text') }],
      { version: 1, release: '0.3.0', takenAtMs: 1, cluster: 'c', ledgerIndex: 1, origins: {}, warnings: [] }, key));
    return {
      // A whole file, and the archive inside it, which is encrypted after its mutation.
      seeds: [backup, zstdDecompressSync(await buffer(decrypt(fileWith(backup), key)))],
      parse: async (input) => readBackupFile(fileWith(!input.includes('ustar') ? input
        : await buffer(encrypt(Readable.from([zstdCompressSync(withTarChecksums(input))]), key))), key),
    };
  },
  'ledger-log': async () => {
    const { decodeCheckpoint, encodeCheckpoint, encodeHeader, encodeLines, scanSegment } =
      await import('../../../runners/group/ledger-log/log-format.ts');
    return {
      seeds: [Buffer.concat([encodeHeader('segment', 1), encodeLines([]), encodeLines([])]),
        encodeCheckpoint({ version: 1, index: 1 } as never)],
      parse: (input) => scanSegment(input).problem === null || !('problem' in decodeCheckpoint(input)),
    };
  },
  'payload': async () => {
    const { createPayloadCodec } = await import('../../../lib/codec/payload-codec.ts');
    const codec = createPayloadCodec({ newest: () => ({ id: 'k', key }), byId: () => ({ id: 'k', key }) });
    const sealed = await codec.encode([{ data: Buffer.of(1) }, { data: Buffer.alloc(1_000) }]);
    return {
      seeds: sealed.map(({ data }) => Buffer.from(data!)), refusal: (await import('@temporalio/common')).ValueError,
      async parse(data) {
        await codec.decode([{ ...sealed[0], data }]);
        if (!sealed.some((one) => data.equals(one.data!))) throw new Error('a changed payload is accepted');
      },
    };
  },
};
