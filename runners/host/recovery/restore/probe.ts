/**
 * Repeats one TCP or HTTP check until it passes or its time is over, and prints the result as JSON.
 * It is a program of its own so that it can run in the network namespace of a drill.
 */
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { connect } from 'node:net';
import type { HealthCheck } from '../../../../contracts/recovery/plan.ts';
import { retryOnError } from '../../../../lib/poll.ts';

export interface Probe extends HealthCheck {
  readonly address: string;
  readonly timeoutMs: number;
}

/** Short, because TCP's own retransmissions back off and would inflate the measured RTO. */
const connectMsMax = 1_000;
const responseMsMax = 10_000;
const bodyBytesMax = 1 << 20;

async function attempt({ address, tcp, http }: Probe): Promise<string> {
  const port = http?.port ?? tcp ?? 0;
  const socket = connect({ host: address, port });
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(connectMsMax) });
    if (http === undefined) return `${address} accepted the connection`;
    const { path, status, contains } = http;
    const signal = AbortSignal.timeout(responseMsMax);
    const request = get({ host: address, port, path, signal, createConnection: () => socket });
    // The response's stream reports later errors.
    request.on('error', () => undefined);
    const [response] = await once(request, 'response') as [IncomingMessage];
    if (response.statusCode !== status) throw new Error(`status ${response.statusCode}`);
    if (contains === undefined) return `status ${status}`;
    let body = Buffer.alloc(0);
    for await (const chunk of response) {
      body = Buffer.concat([body, chunk as Buffer]);
      if (body.includes(contains)) return `status ${status}, with the expected text`;
      if (body.length >= bodyBytesMax) break;
    }
    throw new Error(`status ${status}, without the expected text`);
  } finally {
    socket.destroy();
  }
}

// The pipe closes when the runner dies, and the next runner starts its own probe.
process.stdin.on('end', () => process.exit(1)).resume();
const probe = JSON.parse(process.argv[2] ?? '') as Probe;
const result = await retryOnError(() => attempt(probe), probe).then(
  (detail) => ({ passed: true, detail }),
  ({ name, message }: Error) => ({
    passed: false, detail: name === 'AbortError' ? `${probe.address} did not answer` : message,
  }));
process.stdout.write(JSON.stringify(result));
process.stdin.destroy();
