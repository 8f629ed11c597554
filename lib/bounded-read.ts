/** Reads a whole stream, or another server's answer, without letting it fill the memory. */
import { CodedError } from '../contracts/failures.ts';
import { formatBytes, mib } from '../contracts/units.ts';

type Source = AsyncIterable<Uint8Array>;

/** The largest are lists and reports of a whole cluster. */
export const answerBytesMax = 256 * mib;

/** Failure: input/invalid, which ends the stream. */
export async function readText(source: Source, bytesMax: number, name: string): Promise<string> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of source) {
    if ((bytes += chunk.length) > bytesMax) {
      throw new CodedError('input/invalid', `${name} is larger than ${formatBytes(bytesMax)}`);
    }
    chunks.push(chunk);
  }
  return new TextDecoder().decode(Buffer.concat(chunks));
}

export class AnswerTooLarge extends Error {}

/** Like a broken connection, its errors have no code: the caller knows whose fault they are. */
export const readJsonAnswer = (source: Source, bytesMax = answerBytesMax): Promise<unknown> =>
  readText(source, bytesMax, 'the answer').then(JSON.parse, (error: unknown) => {
    throw error instanceof CodedError ? new AnswerTooLarge(error.detail) : error;
  });
