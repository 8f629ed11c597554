/** Signed files. Whatever a verifier accepts must say what was signed. */
import assert from 'node:assert/strict';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { mkdirSync, readFileSync, rmSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { fileWith, scratchPath, type Targets } from '../target.ts';

const released = (name: string): Buffer => readFileSync(new URL(`../../compat/0.2.0/${name}`, import.meta.url));
const requireSigned = (accepted: unknown, signed: unknown): void =>
  assert(isDeepStrictEqual(accepted, signed), 'changed content is accepted as signed');
const withoutMark = (text: string): string => text.replace(/^\ufeff/, '');

/** A signature has several spellings, and so has zero. */
const contentOf = (json: string): object =>
  ({ ...JSON.parse(json, (_, value: unknown) => (value === 0 ? 0 : value)), signature: null });

export const signedTargets: Targets = {
  'audit-log': async () => {
    const { cosignCheckpoint, MerkleTree, signCheckpoint, verifierKeyOf } = await import('../../../lib/audit/checkpoint.ts');
    const { verifyAudit } = await import('../../../client/api/audit-export.ts');
    // A fixed Ed25519 key, so that an input can be replayed.
    const key = createPrivateKey(
      { key: Buffer.from(`302e020100300506032b657004220420${'01'.repeat(32)}`, 'hex'), format: 'der', type: 'pkcs8' });
    const [tree, records] = [new MerkleTree(), ['ann', 'bob', 'eve'].map((actor, index) => JSON.stringify({ index, actor }))];
    const starts = records.map((record) => {
      const start = JSON.stringify(tree.start());
      tree.add(Buffer.from(record));
      return start;
    });
    const logFrom = (first: number): string => records.slice(first).map((record) => `${record}\n`).join('');
    const note = signCheckpoint(tree, key);
    const exports = starts.map((start, first) => [note, logFrom(first), verifierKeyOf(key), start].join('|'));
    mkdirSync(scratchPath('audit'));
    return {
      seeds: [...exports, `${exports[0]}|${JSON.stringify(cosignCheckpoint(note, key))}`],
      async parse(input) {
        const files = String(input).split('|');
        for (const [at, name] of ['checkpoint', 'log.jsonl', 'verifier-key', 'start', 'checkpoint.ml-dsa'].entries()) {
          if (files[at] === undefined) rmSync(scratchPath(`audit/${name}`), { force: true });
          else fileWith(files[at], `audit/${name}`);
        }
        const { first } = await verifyAudit(scratchPath('audit'));
        requireSigned([withoutMark(files[0]!), files[1]], [note, logFrom(first)]);
      },
    };
  },
  'drill-report': async () => {
    const { verifyReportFile } = await import('../../../lib/drill/report-files.ts');
    const { embeddedReport } = await import('../../../lib/drill/report-page.ts');
    const [page, root] = [String(released('drill-report.html')), new X509Certificate(released('drill-authority.crt'))];
    const json = embeddedReport(page)!;
    return {
      seeds: [page, json],
      async parse(input) {
        await verifyReportFile(fileWith(input), [root]);
        const text = withoutMark(String(input)).replaceAll('\r\n', '\n');
        const embedded = embeddedReport(text);
        requireSigned(contentOf(embedded ?? text), contentOf(json));
        if (embedded !== null) requireSigned(text.replace(embedded, ''), page.replace(json, ''));
      },
    };
  },
  'revocations': async () => {
    const { createAuthority } = await import('../../../lib/pki/certificates.ts');
    const { createRevocationList, extendRevocations, openRevocationList, packRevocations } =
      await import('../../../lib/pki/revocation.ts');
    const dir = scratchPath('authority');
    const { caPath } = await createAuthority({ dir, nowMs: Date.now() });
    const path = await createRevocationList({ dir, nowMs: 1 });
    await extendRevocations({ dir, published: null, nowMs: 5_000,
      entries: ['4a01', '4b02'].map((serial) => ({ serial, identity: 'novacron://host/h1', reason: 'lost', atMs: 4_000 })) });
    const [list, signed] = [openRevocationList({ path, caPath }), readFileSync(path, 'utf8')];
    const { signature } = JSON.parse(signed) as { signature: string };
    return {
      // Each process has another key, so only an input with the placeholder can be replayed.
      seeds: [signed, signed.replace(signature, 'SIGNATURE')],
      async parse(input) {
        const text = String(input).replace('SIGNATURE', signature);
        await list.take(packRevocations(text));
        requireSigned(contentOf(text), contentOf(signed));
      },
    };
  },
};
