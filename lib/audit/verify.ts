/** Checks the lines of an audit log against signed checkpoints. */
import { createReadStream } from 'node:fs';
import { CodedError } from '../../contracts/failures.ts';
import { MerkleTree } from './checkpoint.ts';
import type { Checkpoint } from './checkpoint.ts';

/** The files of a log's folder, on the server and in an export. */
export const auditFiles =
  { log: 'log.jsonl', checkpoint: 'checkpoint', verifierKey: 'verifier-key' } as const;

/** The exact bytes of each complete line. */
export async function* linesOfFile(path: string): AsyncGenerator<Buffer> {
  let rest = Buffer.alloc(0);
  for await (const chunk of createReadStream(path)) {
    rest = Buffer.concat([rest, chunk as Buffer]);
    for (let end = rest.indexOf('\n'); end >= 0; end = rest.indexOf('\n')) {
      yield rest.subarray(0, end);
      rest = rest.subarray(end + 1);
    }
  }
}

/** Returns the tree of all lines. Failure: audit/damaged, unless each checkpoint is a prefix. */
export async function verifyLines(
  lines: AsyncIterable<Buffer>, checkpoints: readonly Checkpoint[],
  onLine?: (line: Buffer) => unknown,
): Promise<MerkleTree> {
  const tree = new MerkleTree();
  for await (const line of lines) {
    tree.add(line);
    await onLine?.(line);
    if (checkpoints.some(({ size, root }) => size === tree.size && root !== tree.root())) {
      throw new CodedError('audit/damaged', `the first ${tree.size} records are not as signed`);
    }
  }
  const longer = checkpoints.find(({ size }) => size > tree.size);
  if (longer === undefined) return tree;
  throw new CodedError('audit/damaged', `${longer.size} records were signed; ${tree.size} remain`);
}
