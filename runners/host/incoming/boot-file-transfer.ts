/**
 * Carries a VM's kernel, initrd or firmware to a target that has no equal file. The target asks the
 * source's peer port by HTTP over mutual TLS. The source serves only the target that the ledger
 * names for the VM's open migration.
 */
import { createReadStream, createWriteStream } from 'node:fs';
import { createServer, get, type IncomingMessage, type ServerResponse } from 'node:http';
import { pipeline } from 'node:stream/promises';
import type { TLSSocket } from 'node:tls';
import { CodedError } from '../../../contracts/failures.ts';
import { codedErrorOf } from '../../../contracts/foreign-errors.ts';
import { isVmName, type HostName } from '../../../contracts/identity.ts';
import type { RunningVm } from '../../../contracts/runner.ts';
import { connectTls } from '../../../lib/pki/tls.ts';
import { bootFileNames, type FetchBootFile } from '../../hypervisor/boot-files.ts';
import type { HostContext } from '../host-context.ts';
import type { SidePeers } from '../migration/peer-link.ts';

const protocol = 'novacron-boot-files';
const connectTimeoutMs = 5_000;
const idleTimeoutMs = 30_000;

type Source = Pick<HostContext, 'hypervisor' | 'ledger'>;
type Target = Pick<HostContext, 'hypervisor' | 'ledger' | 'config' | 'revoked'>;

async function serve(
  { hypervisor, ledger }: Source, from: HostName, url: string, response: ServerResponse,
): Promise<void> {
  const [, vm = '', wanted] = url.split('/');
  const entry = isVmName(vm) ? await ledger.readVm(vm) : null;
  const name = entry?.phase === 'preparing' && entry.target === from
    ? bootFileNames(entry.spec.boot).find((one) => one === wanted) : undefined;
  if (entry === null || name === undefined) return void response.writeHead(403).end();
  await pipeline(createReadStream(hypervisor.paths(entry.vm)[name]), response);
}

/** The source's handler on the peer port. */
export const bootFileServer = (source: Source): SidePeers => ({
  protocol,
  take(socket, from) {
    const server = createServer((request, response) => {
      serve(source, from, request.url ?? '', response).catch(() => socket.destroy());
    });
    server.setTimeout(idleTimeoutMs).emit('connection', socket);
  },
});

async function connectToSource(
  { ledger, config, revoked }: Target, { host }: RunningVm,
): Promise<TLSSocket> {
  const facts = (await ledger.listHosts()).find((one) => one.facts.name === host)?.facts;
  if (facts === undefined) throw new CodedError('host/unknown', host);
  return connectTls({
    host: facts.migrationAddress, port: facts.peerPort, protocol, material: config.tls, revoked,
    expected: [{ role: 'host', name: host }], timeoutMs: connectTimeoutMs,
  });
}

/** Returns the target's way to download the boot files of a VM from its source. */
export const bootFileFetcher = (target: Target, running: RunningVm): FetchBootFile =>
  async ({ name }, path) => {
    let socket: TLSSocket | undefined;
    try {
      socket = await connectToSource(target, running);
      socket.setTimeout(idleTimeoutMs, () => socket?.destroy());
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        get({ createConnection: () => socket, path: `/${running.name}/${name}` }, resolve)
          .on('error', reject);
      });
      if (response.statusCode !== 200) throw new Error(`HTTP status ${response.statusCode}`);
      await pipeline(response, createWriteStream(path, { flags: 'wx', mode: 0o600, flush: true }));
    } catch (error) {
      throw new CodedError('preflight/boot-file',
        `fetching the ${name} from ${running.host}: ${codedErrorOf(error).detail}`, error);
    } finally {
      socket?.destroy();
    }
  };

/** Returns why this host cannot get the VM's boot files, or null. Changes nothing. */
export async function bootFileObstacle(target: Target, running: RunningVm): Promise<string | null> {
  let missing: readonly string[] = [];
  try {
    missing = await target.hypervisor.missingBootFiles(running);
    if (missing.length > 0) (await connectToSource(target, running)).destroy();
    return null;
  } catch (error) {
    const { detail } = codedErrorOf(error);
    return missing.length === 0 ? detail : `${target.config.name} does not have the VM's `
      + `${missing.join(' and ')} and cannot reach the peer port of ${running.host}: ${detail}`;
  }
}
