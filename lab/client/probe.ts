/** Asks the witness over new connections, which reach whichever copy is effective. */
import { pollUntil } from '../../lib/poll.ts';
import { WitnessLine } from './witness-line.ts';
import type { WitnessStatus } from './witness-line.ts';

interface Witness {
  readonly address: string;
  readonly port: number;
}

/** Short, so that repeated probes notice at once when a guest is back. */
const probeMsMax = 1_000;

/** One connection; null if it is not accepted, or not answered, within `msMax` each. */
export async function probe(witness: Witness, msMax = probeMsMax): Promise<WitnessStatus | null> {
  let line: WitnessLine | null = null;
  try {
    line = await WitnessLine.open({ ...witness, connectMsMax: msMax });
    return await line.ask({ op: 'status' }, msMax);
  } catch {
    return null;
  } finally {
    line?.close();
  }
}

/** Also accepts a slow answer: a guest that lacks CPU time can miss every short probe. */
export const awaitAnswer = (witness: Witness, timeoutMs: number): Promise<WitnessStatus | null> =>
  pollUntil(() => probe(witness, timeoutMs), { timeoutMs });
