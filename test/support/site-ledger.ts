/** The ledger of one of several sites, as a host and the control worker there see it. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SiteSteps } from '../../activities/site-steps.ts';
import { hostName } from '../../contracts/identity.ts';
import type { HostName, SiteName, VmName } from '../../contracts/identity.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import type { SiteProcesses } from '../../lab/sites.ts';
import { connectLedger } from '../../client/ledger/client.ts';
import { connectSite } from '../../client/site-client.ts';
import { ledgerConfig } from '../../runners/config.ts';
import { directoryStorage } from '../../runners/group/ledger-log/log-storage.ts';
import { serveAlone } from '../../runners/ledger/served-ledger.ts';
import { joinHost, must, silent, spec } from './ledger-fixtures.ts';

export interface SiteLedger {
  readonly host: HostName;
  readonly sites: SiteSteps;
  readonly control: Ledger;
  readonly asHost: Ledger;
  readonly asOperator: Ledger & LedgerKeeping;
  close(): Promise<void>;
}

/** Of a VM that other sites can start. */
export const sharedSpec = (vm: VmName): VmSpec => spec({
  name: vm, failover: 'automatic', disks: [{
    name: 'data', format: 'raw', sizeBytes: 1 << 20, sourceImage: null,
    volume: { kind: 'shared', name: 'data', server: { name: 'store', address: '198.18.0.3', port: 7500 } },
  }],
});

/** In this process, where the site's voice looks for it. One host has joined. */
export async function siteLedger(all: SiteProcesses, name: SiteName): Promise<SiteLedger> {
  const host = hostName(`${name}1`);
  const [own, control, hosts, operator] = await Promise.all([
    all.connectionFor(name, { role: 'ledger', name: 'main' }),
    all.connectionFor(name, { role: 'control', name: 'main' }),
    all.connectionFor(name, { role: 'host', name: host }),
    all.connectionFor(name, { role: 'operator', name: 'ada' }),
  ]);
  const listen = all.ledgerOf(name);
  const stateDir = await mkdtemp(join(tmpdir(), 'novacron-site-ledger-'));
  const ledger = await serveAlone({
    config: ledgerConfig.parse({
      version: 1, profile: 'lab', metrics: null, stateDir, listen, tls: own.tls,
      revokedPath: own.revokedPath, site: { voices: own.places },
    }),
    storage: await directoryStorage(stateDir), revoked: own.revoked, logger: silent,
    onBroken: (error) => { throw error; },
  });
  const clientOf = ({ tls, revoked }: typeof own) => connectLedger({ ...listen, tls, revoked });
  const [asControl, asHost, asOperator] = [clientOf(control), clientOf(hosts), clientOf(operator)];
  const voice = connectSite(control);
  await must(asHost.propose([joinHost(host)]));
  return {
    host, control: asControl, asHost, asOperator, sites: new SiteSteps({ name, ...voice }),
    close: async () => {
      voice.close();
      await Promise.all([asControl.close(), asHost.close(), asOperator.close()]);
      await ledger.close();
      await rm(stateDir, { recursive: true, force: true });
    },
  };
}
