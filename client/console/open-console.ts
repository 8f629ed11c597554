/** Opens a VM's serial console from any machine that reaches its host. */
import type { Socket } from 'node:net';
import { CodedError } from '../../contracts/failures.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { connectTls } from '../../lib/pki/tls.ts';
import type { ClientContext } from '../context.ts';
import { consoleProtocol, openConsoleStream } from '../host-socket.ts';
import { findHost } from '../hosts.ts';
import { readEntry } from '../vms.ts';

/**
 * Returns a paused stream that begins with the end of the console's log. It uses the host's
 * `localSocket` if the configuration has one, else its peer port.
 */
export async function openConsole(context: ClientContext, name: string): Promise<Socket> {
  const { vm, owner } = await readEntry(context, name);
  if (owner === null) throw new CodedError('vm/not-running', `${vm} is on no host of this site`);
  const { hosts, tls, revokedPath } = await context.backend.config();
  const socketPath = hosts[owner]?.localSocket;
  if (socketPath !== undefined) return openConsoleStream({ socketPath, vm });
  const { facts } = findHost(owner, await (await context.backend.ledger()).listHosts());
  const socket = await connectTls({
    host: facts.migrationAddress, port: facts.peerPort, protocol: consoleProtocol, material: tls,
    expected: [{ role: 'host', name: owner }],
    revoked: openRevocationList({ path: revokedPath, caPath: tls.caPath }),
  });
  return openConsoleStream({ socketPath: `the peer port of ${owner}`, socket, vm });
}
