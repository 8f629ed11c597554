/** Reads from a runner itself, on its local socket or with the operator's certificate. */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import { identityOf } from '../../contracts/api/expected-vm.ts';
import { isEdge } from '../../contracts/edge/host.ts';
import { CodedError, readFailure } from '../../contracts/failures.ts';
import type { DeployedFunction } from '../../contracts/functions/function.ts';
import { isSilent } from '../../contracts/limits.ts';
import type { HostView, VmEntry } from '../../contracts/ownership.ts';
import type { HostFacts } from '../../contracts/runner.ts';
import { directReadFeature } from '../../contracts/status/host-reads.ts';
import type { HostRead, HostReadAnswers } from '../../contracts/status/host-reads.ts';
import type { VmLogs } from '../../contracts/vm-lifecycle.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { connectTls } from '../../lib/pki/tls.ts';
import type { Backend } from '../backend.ts';
import { consoleProtocol, readFromHost } from '../host-socket.ts';
import { runProbe } from '../temporal/runs.ts';
import { askByWorkflow } from './sources.ts';

type Services = Pick<Backend, 'config' | 'ledger' | 'temporal'>;

/** Short, because a firewall that drops the packets adds it to each read. */
const connectMsMax = 2_000;
export const hostsAtOnce = 32;

export async function connectToRunner(backend: Services, facts: HostFacts): Promise<Socket | null> {
  const { hosts, tls, revokedPath } = await backend.config();
  const socketPath = hosts[facts.name]?.localSocket;
  if (socketPath !== undefined) {
    // A user who may not open the local socket still has the peer port.
    const socket = connect(socketPath);
    if (await once(socket, 'connect').then(() => true, () => false)) return socket;
  }
  if (isEdge(facts)) return null;
  return connectTls({
    host: facts.migrationAddress, port: facts.peerPort, protocol: consoleProtocol, material: tls,
    expected: [{ role: 'host', name: facts.name }], timeoutMs: connectMsMax,
    revoked: openRevocationList({ path: revokedPath, caPath: tls.caPath }),
  }).catch(() => null);
}

/** Null if the runner is too old, or out of this machine's reach. Throws the read's own failure. */
export async function readDirectly<Query extends HostRead>(
  backend: Services, host: HostView, query: Query,
): Promise<HostReadAnswers[Query['kind']] | null> {
  if (!host.facts.features.includes(directReadFeature)) return null;
  const socket = await connectToRunner(backend, host.facts);
  if (socket === null) return null;
  try {
    return await readFromHost(socket, host.facts.name, query) as HostReadAnswers[Query['kind']];
  } catch (error) {
    if (readFailure(error)?.code === 'host/unreachable') return null;
    throw error;
  } finally {
    socket.destroy();
  }
}

/** The logs of exactly this VM; null if only the workflow can get them. Failure: vm/unknown. */
export async function readLogsDirectly(backend: Services, entry: VmEntry): Promise<VmLogs | null> {
  const { vm, owner } = entry;
  const ledger = await backend.ledger();
  const host = (await ledger.listHosts()).find(({ facts }) => facts.name === owner);
  const logs = host && await readDirectly(backend, host, { kind: 'logs', vm });
  if (!logs) return null;
  // The host knows the VM by its name, which may have passed to a VM of another project.
  const present = await ledger.readVm(vm);
  if (present !== null && isDeepStrictEqual(identityOf(present), identityOf(entry))) return logs;
  throw new CodedError('vm/unknown', vm);
}

type FunctionList = readonly DeployedFunction[] | null;

/** The functions of each of these hosts, in their order; null for a host that does not answer. */
export async function readFunctions(
  backend: Services, names: readonly string[],
): Promise<readonly FunctionList[]> {
  const alive = (await (await backend.ledger()).listHosts())
    .filter((host) => names.includes(host.facts.name) && !isSilent(host));
  const lists = new Map<string, FunctionList>();
  for (let first = 0; first < alive.length; first += hostsAtOnce) {
    await Promise.all(alive.slice(first, first + hostsAtOnce).map(async (host) => {
      const list = await readDirectly(backend, host, { kind: 'functions' }).catch(() => null);
      lists.set(host.facts.name, list);
    }));
  }
  const hosts = [...lists.keys()].filter((name) => lists.get(name) === null);
  if (hosts.length > 0) {
    const run = {
      type: 'listFunctions', workflowId: `list-functions/${randomUUID()}`, input: { hosts },
    };
    // If every answer depends on Temporal, its failure is that of the read.
    const answers = hosts.length === alive.length
      ? await runProbe<FunctionList[]>(await backend.temporal(), run)
      : await askByWorkflow<FunctionList>(backend, run);
    for (const [index, name] of hosts.entries()) lists.set(name, answers[index] ?? null);
  }
  return names.map((name) => lists.get(name) ?? null);
}
