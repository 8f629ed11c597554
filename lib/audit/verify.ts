/** Checks the lines of an audit log against signed checkpoints. */
import { createReadStream } from 'node:fs';
import type { TreeStart } from '../../contracts/api/audit.ts';
import { CodedError } from '../../contracts/failures.ts';
import { MerkleTree } from './checkpoint.ts';
import type { Checkpoint } from './checkpoint.ts';

/** The files of a log's folder, on the server and in an export. */
export const auditFiles = {
  log: 'log.jsonl', checkpoint: 'checkpoint', verifierKey: 'verifier-key', start: 'start',
  // Not a second line of the checkpoint, which release 0.2.0 would refuse.
  mlDsa: 'checkpoint.ml-dsa',
} as const;

/** A record has a few KiB. This also leaves room for the zeros of a torn write. */
const lineMibMax = 64;

/** The exact bytes of each complete line. Failure: audit/damaged. */
export async function* linesOfFile(path: string): AsyncGenerator<Buffer> {
  let [held, heldBytes] = [[] as Buffer[], 0];
  for await (const chunk of createReadStream(path)) {
    let rest = chunk as Buffer;
    for (let end = rest.indexOf('\n'); end >= 0; end = rest.indexOf('\n')) {
      yield Buffer.concat([...held, rest.subarray(0, end)]);
      [held, heldBytes, rest] = [[], 0, rest.subarray(end + 1)];
    }
    held.push(rest);
    if ((heldBytes += rest.length) > lineMibMax << 20) {
      throw new CodedError('audit/damaged', `a line of ${path} is longer than ${lineMibMax} MiB`);
    }
  }
}

/**
 * Returns the tree of `start` and the lines that follow it. Failure: audit/damaged, unless each
 * checkpoint is a prefix that reaches `start`.
 */
export async function verifyLines(
  lines: AsyncIterable<Buffer>, checkpoints: readonly Checkpoint[],
  { start, onLine }: {
    readonly start?: TreeStart | undefined; readonly onLine?: (line: Buffer) => unknown;
  } = {},
): Promise<MerkleTree> {
  const tree = new MerkleTree(start);
  if (checkpoints.some(({ size }) => size < tree.size)) {
    throw new CodedError('audit/damaged', `it starts at record ${tree.size}, after its checkpoint`);
  }
  const compare = (): void => {
    if (checkpoints.every(({ size, root }) => size !== tree.size || root === tree.root())) return;
    throw new CodedError('audit/damaged', `the first ${tree.size} records are not as signed`);
  };
  compare();
  for await (const line of lines) {
    tree.add(line);
    await onLine?.(line);
    compare();
  }
  const longer = checkpoints.find(({ size }) => size > tree.size);
  if (longer === undefined) return tree;
  throw new CodedError('audit/damaged', `${longer.size} records were signed; ${tree.size} remain`);
}
