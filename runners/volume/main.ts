/**
 * Updater of a volume server: `node runners/volume/main.ts --config FILE`, with the gate's
 * configuration. Fetches each new revocation list from the ledger and writes it where the gate
 * reads it, and delivers each new permit to the gate. Logs "ready"; SIGTERM ends it.
 */
import { connectLedger } from '../../client/ledger/client.ts';
import { followRevocations } from '../../client/ledger/revocation-feed.ts';
import { vmName } from '../../contracts/identity.ts';
import { subjectAlternativeNames } from '../../lib/pki/certificates.ts';
import { readPair } from '../../lib/pki/own-certificate.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { loadServiceConfig, volumeConfig } from '../config.ts';
import { PermitCourier, type UsedVolume } from '../gates/permit-courier.ts';
import { VolumeGates } from '../gates/volume-gates.ts';
import { createLogger } from '../telemetry.ts';

/** Well within the 6 s for which a runner that brings no permit repeats its raise. */
const permitsEveryMs = 1_000;

const { tls, ledger: place, listen, volumes } = loadServiceConfig(volumeConfig);
const logger = createLogger({ process: 'volume', name: 'revocations' });
const revoked = openRevocationList({
  path: tls.revokedPath, caPath: tls.caPath,
  onProblem: (err) => logger.error({ err }, 'the revocation list cannot be read'),
});
const ledger = connectLedger({ ...place, tls, revoked, logger });
const unfollow = followRevocations({ ledger, revoked, log: logger });

function servedVolumes(): readonly UsedVolume[] {
  const { identity } = subjectAlternativeNames(readPair(tls).leaf.subjectAltName ?? '');
  if (listen === undefined || identity === null) return [];
  const server = { ...listen, name: identity.name };
  return volumes.map(({ name, vm }) =>
    ({ vm: vmName(vm), volume: { kind: 'shared', name, server } }));
}

const served = servedVolumes();
const gates = new VolumeGates({ material: tls, revoked }, logger);
const courier = new PermitCourier({ ledger, gates, volumes: async () => served, log: logger });
courier.start(permitsEveryMs);
for (const signal of ['SIGTERM', 'SIGINT'] as const) {
  process.once(signal, () => {
    unfollow();
    courier.stop();
    void ledger.close();
  });
}
logger.info({ revokedPath: tls.revokedPath }, 'ready');
