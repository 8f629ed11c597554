/** Asks the witness over new connections, which reach whichever copy is effective. */
import { setTimeout as sleep } from 'node:timers/promises';
import { pollUntil } from '../../lib/poll.ts';
import { WitnessLine } from './witness-line.ts';
import type { WitnessStatus } from './witness-line.ts';

interface Witness {
  readonly address: string;
  readonly port: number;
}

/** Short, so that repeated probes notice at once when a guest is back. */
export const probeMsMax = 1_000;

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

/** Keeps probing and gives up no connection: a guest that lacks CPU time answers them all late. */
export function awaitAnswer(witness: Witness, timeoutMs: number): Promise<WitnessStatus | null> {
  let answer: WitnessStatus | null = null;
  return pollUntil(async () => {
    const asking = probe(witness, timeoutMs).then((status) => { answer ??= status; });
    await Promise.race([asking, sleep(probeMsMax)]);
    return answer;
  }, { timeoutMs });
}
