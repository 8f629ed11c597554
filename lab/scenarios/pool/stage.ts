/** Two hosts, an API server and BIND, and the images of a small web server. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from '../../../client/index.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { vmName } from '../../../contracts/identity.ts';
import type { PoolView } from '../../../contracts/pools/view.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { QmpClient } from '../../../runners/hypervisor/qmp/client.ts';
import { startApi } from '../../api.ts';
import { observerSocketOf } from '../../bench/engines/direct.ts';
import { runCommand } from '../../command.ts';
import { composeLab, connectLabLedger, labSegment } from '../../compose.ts';
import { labZone, startNameServer } from '../../dns/name-server.ts';
import { systemQemuProgram } from '../../guest-image.ts';
import type { Lab } from '../../lab.ts';
import { labNetworks } from '../../network/plan.ts';
import { addGuestAddress } from '../dr/recovery-sites.ts';
import { guestVariant } from '../guest-variant.ts';

const waitMsMax = 600_000;
const subnet = labNetworks.vmSegment;
export const poolDnsName = `web.${labZone}`;

/** With short times, so that a run takes minutes. */
export const webPool = {
  name: 'web', template: 'web', addresses: `${subnet}.11-${subnet}.19/24`, names: [poolDnsName],
  warmUp: '5s', drain: '8s', every: '2s',
};

/**
 * A template whose page is its `version`. The guest has no cloud-init, so it takes its address
 * from the member's number at the end of its MAC address. An NMI makes its kernel hang.
 */
export async function webTemplate(lab: Lab, version: string, port = 80) {
  const address = `${subnet}.$((10 + 0x$(cut -d: -f6 /sys/class/net/eth0/address)))/24`;
  const { kernel, initrd, kernelCommandLine } = await guestVariant(lab, version, (init) => init
    .replace(/\$\(setting ip .*?\)/, () => address)
    .replace(/^redis-server [^&]*/m,
      `echo ${version} >/data/index.html\nhttpd -f -p ${port} -h /data `));
  const commandLine = `${kernelCommandLine} novacron.pattern=1M unknown_nmi_panic panic=0`;
  return {
    memory: '128MiB', nics: [{ segment: labSegment }], boot: { kernel, initrd, commandLine },
    health: { checks: [{ http: { port: 80 } }], interval: '3s', timeout: '3s' },
  };
}

export type PoolStage = Awaited<ReturnType<typeof composePoolStage>>;

export async function composePoolStage(
  lab: Lab, accelerator: 'tcg' | 'kvm', tell: (text: string) => void,
) {
  const { plan, directories: { data } } = lab;
  await Promise.all(plan.hosts.map((host) => addGuestAddress(host, 2 + host.number)));
  const services = await composeLab({ lab, program: systemQemuProgram, accelerator });
  await startApi(lab, services);
  const dns = await startNameServer({ product: 'bind', directory: join(data, 'dns'), lab });
  for (const space of [plan.controlNamespace, plan.clientNamespace]) await dns.serveIn(lab, space);
  const ledger = connectLabLedger(lab, services);
  const client = await connect({ config: services.operatorConfigPath });
  const { operations } = client;
  await operations.addDnsZone({
    zone: labZone, server: dns.address, secretKey: readFileSync(dns.keyPath('east'), 'utf8'),
    ttl: '2s',
  });
  const seen = { untilMs: 0, sizeMax: 0, vmCountMax: 0 };
  const look = async (): Promise<PoolView> => {
    const pool = await operations.getPool({ name: webPool.name });
    for (const { atMs, text } of pool.events) if (atMs > seen.untilMs) tell(`  ${text}`);
    seen.untilMs = pool.events.at(-1)?.atMs ?? 0;
    if (pool.state === 'steady') seen.sizeMax = Math.max(seen.sizeMax, pool.servingCount);
    seen.vmCountMax = Math.max(seen.vmCountMax, (await ledger.listVms()).length);
    return pool;
  };
  return {
    lab, services, dns, ledger, operations, seen,
    novacron: (...args: string[]): Promise<string> =>
      runCommand([process.execPath, scriptPath('cli/main.ts'), ...args],
        { environment: { NOVACRON_CONFIG: services.operatorConfigPath }, timeoutMs: waitMsMax }),
    async until(state: string, holds = (_: PoolView): boolean => true): Promise<PoolView> {
      const found = await pollUntil(
        () => look().then((pool) => (pool.state === state && holds(pool) ? pool : null)),
        { timeoutMs: waitMsMax, intervalMs: 1_000 });
      if (found !== null) return found;
      throw new CodedError('internal', `timed out with ${JSON.stringify(await look())}`);
    },
    async hang(vm: string): Promise<void> {
      const { owner } = await ledger.readVm(vmName(vm)) ?? {};
      const host = plan.hosts.find(({ name }) => name === owner)!;
      const qmp = await QmpClient.connect({ socketPath: observerSocketOf(lab, host, vmName(vm)) });
      await qmp.execute('inject-nmi').finally(() => qmp.close());
    },
    async close(): Promise<void> {
      await Promise.all([client.close(), ledger.close(), dns.stop()]);
    },
  };
}
