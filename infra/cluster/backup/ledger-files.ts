/** The ledger's own program, for work on its files while it may be down. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { CodedError } from '../../../contracts/failures.ts';
import { scriptPath } from '../../../lib/installation.ts';

/** Returns what the command printed. */
export async function runLedgerProgram(...args: readonly string[]): Promise<unknown> {
  const { stdout } = await promisify(execFile)(process.execPath,
    [scriptPath('runners/ledger/main.ts'), '--json', ...args], { maxBuffer: Infinity },
  ).catch((error: Error & { stderr?: string }) => {
    const detail = /"detail":("(?:[^"\\]|\\.)*")/.exec(error.stderr ?? '')?.[1];
    throw new CodedError('host/files', `novacron-ledger ${args[0]}: ${
      detail === undefined ? error.message : JSON.parse(detail) as string}`, error);
  });
  return JSON.parse(stdout.trim().split('\n').at(-1) ?? '');
}
