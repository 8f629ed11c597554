/** Reconfigures an edge host as a core host, once it has the certificate for that. */
import { existsSync } from 'node:fs';
import { fetchAuthority } from '../../lib/pki/authority-client.ts';
import type { JoinToken } from '../../lib/pki/join-token.ts';
import { isLoopbackHost } from '../temporal/front-config.ts';
import { requireHostAddress } from './detect.ts';
import type { HostFlags } from './detect.ts';
import { editConfig } from './edit-config.ts';
import type { KeyEdit } from './edit-config.ts';
import { configPath } from './machine.ts';
import type { Machine } from './machine.ts';
import { supervisorOf } from './services.ts';

/** Most edge hosts listen on loopback, where other hosts cannot reach them. */
async function reachableAddress({ host }: Machine, token: JoinToken): Promise<string> {
  if (!isLoopbackHost(host.address)) return host.address;
  return (await fetchAuthority(token)).localAddress;
}

/** Restarts the runner and returns the changed machine. VMs keep running. It may be repeated. */
export async function promoteHost(
  known: Machine, token: JoinToken, flags: HostFlags,
): Promise<Machine> {
  const address = flags.address ?? await reachableAddress(known, token);
  const edits: KeyEdit[] = [{ key: ['edge'], value: false }];
  if (address !== known.host.address) {
    await requireHostAddress(address);
    edits.push({ key: ['peer', 'address'], value: address });
    edits.push({ key: ['lanes', 'address'], value: address });
  }
  const machine: Machine = { ...known, host: { ...known.host, address, edge: false } };
  const hostPath = configPath(known.layout, 'host');
  // Without this file, an interrupted first run has started nothing.
  const isConfigured = existsSync(hostPath);
  if (isConfigured) await editConfig(hostPath, edits);
  await editConfig(configPath(known.layout, 'machine'), [{ key: ['host'], value: machine.host }]);
  if (isConfigured) await supervisorOf(machine).restart(['runner']);
  return machine;
}
