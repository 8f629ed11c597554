/** Checks that a machine's ports are free for the control plane. */
import { serverPorts } from '../../temporal/server-config.ts';
import { requireDatabasePorts } from '../database/programs.ts';
import { requireFreePorts } from '../detect.ts';
import { ports } from '../machine.ts';
import type { Machine } from '../machine.ts';

export async function requireControlPorts({ host, founder }: Machine): Promise<void> {
  await requireFreePorts(host.address, [ports.ledger, ports.authority, ports.temporalFront,
    ...founder?.api ? [ports.web, ports.webTemporalUi] : []]);
  await requireFreePorts('127.0.0.1', [ports.ledgerMetrics, ports.controlMetrics,
    ...founder?.temporal === null ? [...serverPorts(ports.temporal), ports.temporalUi] : [],
    ...founder?.api ? [ports.api, ports.apiMetrics] : []]);
  if (founder?.database) await requireDatabasePorts(host);
}
