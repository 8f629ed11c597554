/**
 * The encryption of a backup file.
 *
 *     novacron-backup 1 KEY-ID SALT\n       both in hex
 *     chunk…                                64 KiB of AES-256-GCM and a tag; the last is shorter
 *
 * The file's key comes from the cluster key and the whole first line by HKDF-SHA-256. A chunk's
 * nonce is its number and a flag for the last one (the STREAM construction), so that no chunk can
 * be changed, moved, dropped or added.
 */
import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto';
import { open } from 'node:fs/promises';
import { CodedError } from '../../../contracts/failures.ts';
import { clusterKeyId, type ClusterKeys } from './cluster-key.ts';

const [chunkBytes, tagBytes, headBytes] = [64 * 1024, 16, 100];
const headPattern = /^novacron-backup 1 ([0-9a-f]{16}) [0-9a-f]{64}\n$/;

const fileKey = (key: Buffer, head: Buffer): Buffer =>
  Buffer.from(hkdfSync('sha256', key, head, 'novacron cluster backup', 32));

function nonceOf(number: number, isLast: boolean): Buffer {
  const nonce = Buffer.alloc(12);
  nonce.writeUIntBE(number, 5, 6);
  nonce[11] = Number(isLast);
  return nonce;
}

/** Pieces of exactly `bytes`, and then one that is shorter and may be empty. */
async function* piecesOf(source: AsyncIterable<Buffer>, bytes: number): AsyncGenerator<Buffer> {
  let rest = Buffer.alloc(0);
  for await (const data of source) {
    for (rest = Buffer.concat([rest, data]); rest.length >= bytes; rest = rest.subarray(bytes)) {
      yield rest.subarray(0, bytes);
    }
  }
  yield rest;
}

export async function* encrypt(plain: AsyncIterable<Buffer>, key: Buffer): AsyncGenerator<Buffer> {
  const head =
    Buffer.from(`novacron-backup 1 ${clusterKeyId(key)} ${randomBytes(32).toString('hex')}\n`);
  yield head;
  const secret = fileKey(key, head);
  let number = 0;
  for await (const piece of piecesOf(plain, chunkBytes)) {
    const cipher =
      createCipheriv('aes-256-gcm', secret, nonceOf(number, piece.length < chunkBytes));
    yield Buffer.concat([cipher.update(piece), cipher.final(), cipher.getAuthTag()]);
    number += 1;
  }
}

export const damaged = (path: string, why: string, cause?: unknown): CodedError =>
  new CodedError('backup/damaged', `${path}: ${why}`, cause);

function checkHead(path: string, head: string, key: Buffer): void {
  const [, keyId] = headPattern.exec(head) ?? [];
  if (/^novacron-backup (?!1 )\d+ /.test(head)) {
    throw new CodedError('input/invalid', `${path} is from a newer NovaCron; install that release`);
  }
  if (keyId === undefined) throw damaged(path, 'it does not begin like a cluster backup');
  if (keyId === clusterKeyId(key)) return;
  throw new CodedError('backup/key',
    `${path} needs the key with the id ${keyId}, and this one has ${clusterKeyId(key)}`);
}

/** The key that a backup names, or else the first, with which `decrypt` says what is wrong. */
export async function keyFor(path: string, keys: ClusterKeys['keys']): Promise<Buffer> {
  await using file = await open(path);
  const { buffer: head } = await file.read(Buffer.alloc(headBytes), { position: 0 });
  const [, keyId] = headPattern.exec(head.toString('latin1')) ?? [];
  return keys.find((key) => clusterKeyId(key) === keyId) ?? keys[0];
}

/** Yields only authentic bytes. The file is complete only if this ends without an error. */
export async function* decrypt(path: string, key: Buffer): AsyncGenerator<Buffer> {
  await using file = await open(path);
  const { buffer: head } = await file.read(Buffer.alloc(headBytes), { position: 0 });
  checkHead(path, head.toString('latin1'), key);
  const secret = fileKey(key, head);
  const sealed = file.createReadStream({ start: headBytes, autoClose: false });
  let number = 0;
  for await (const piece of piecesOf(sealed, chunkBytes + tagBytes)) {
    const isLast = piece.length < chunkBytes + tagBytes;
    let plain: Buffer;
    try {
      const cipher = createDecipheriv(
        'aes-256-gcm', secret, nonceOf(number, isLast), { authTagLength: tagBytes });
      cipher.setAuthTag(piece.subarray(-tagBytes));
      plain = Buffer.concat([cipher.update(piece.subarray(0, -tagBytes)), cipher.final()]);
    } catch {
      throw damaged(path, `it is ${isLast ? 'cut off or ' : ''}altered after byte ${
        headBytes + number * (chunkBytes + tagBytes)}`);
    }
    yield plain;
    number += 1;
  }
}
