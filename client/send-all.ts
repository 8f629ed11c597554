/** Sends several commands for one request, without hiding a partial success. */
import { CodedError } from '../contracts/failures.ts';
import { failureOfError } from './failure-of-error.ts';

/** Returns each command's result. If one is refused, the error names those already applied. */
export async function sendAll<Command extends { readonly kind: string }, Result>(
  commands: readonly Command[], send: (command: Command) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (const command of commands) {
    results.push(await send(command).catch((error: unknown) => {
      if (results.length === 0) throw error;
      const { code, detail } = failureOfError(error);
      const applied = commands.slice(0, results.length).map(({ kind }) => kind).join(', ');
      throw new CodedError(code, `${command.kind}: ${detail} (already applied: ${applied})`, error);
    }));
  }
  return results;
}
