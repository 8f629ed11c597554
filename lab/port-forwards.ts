/** The forwards of a lab: where this machine's loopback is led to, and on which ports. */
import { join } from 'node:path';
import { scriptPath } from '../lib/installation.ts';
import { freePort } from '../runners/free-port.ts';
import type { Passage } from './port-forward.ts';
import type { Lab } from './lab.ts';

export const loopback = '127.0.0.1';

export interface Endpoint {
  readonly address: string;
  readonly port: number;
}
/** What a forward leads to. */
interface Service extends Endpoint {
  /** On this machine's loopback; absent: any that is free. */
  readonly outsidePort?: number;
  readonly credentials?: Passage['credentials'];
}

/** Opens the forwards; answers the ports on this machine's loopback in the order of `services`. */
export async function openPortForwards(
  lab: Lab, services: readonly Service[], name = 'forward',
): Promise<number[]> {
  const ports: number[] = [];
  const inside: Passage[] = [];
  const outside: Passage[] = [];
  for (const [index, { address, port: inPort, outsidePort, credentials }] of services.entries()) {
    const path = join(lab.directories.runtime, `${name}-${index}.sock`);
    const port = outsidePort ?? await freePort();
    ports.push(port);
    inside.push({
      listen: { path }, connect: { address, port: inPort },
      ...(credentials === undefined ? {} : { credentials }),
    });
    outside.push({ listen: { address: loopback, port }, connect: { path } });
  }
  const forward = scriptPath('lab/port-forward.ts');
  await lab.start({
    name: `${name}-inside`, namespace: lab.plan.controlNamespace, ready: 'line',
    command: [process.execPath, forward, JSON.stringify(inside)],
  });
  await lab.start({
    name: `${name}-outside`, namespace: null, ready: 'line',
    command: [process.execPath, forward, JSON.stringify(outside)],
  });
  return ports;
}
