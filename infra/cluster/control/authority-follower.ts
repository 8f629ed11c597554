/** Lets an authority follow a rotation that was begun on another control machine. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { hasGrown, placesOf } from '../../../lib/control-plane/machine-list.ts';
import { fetchAuthorityState, fetchTrustOf } from '../../../lib/pki/authority-client.ts';
import { endpointMaterial } from '../../../lib/pki/authority-endpoint.ts';
import { isBetterChain, newestChainPem } from '../../../lib/pki/parent-chain.ts';
import { adoptState } from '../../../lib/pki/root-rotation.ts';
import { parseRoots, readRoots, stageOf } from '../../../lib/pki/roots.ts';
import type { EndpointAddress } from '../../../lib/rpc/authority-wire.ts';

const everyMs = 10_000;

interface Parts {
  readonly dir: string;
  readonly listDir: string;
  readonly listen: EndpointAddress;
}

export async function followAuthority(
  { dir, listen }: Parts, endpoint: EndpointAddress,
): Promise<void> {
  const access = { endpoint, material: endpointMaterial(dir) };
  const { caPem, chainPem } = await fetchTrustOf(access);
  const own = stageOf(readRoots(access.material.caPath));
  const other = stageOf(parseRoots(caPem, endpoint.address));
  if (other < own || (other === own && !isBetterChain(chainPem, newestChainPem(dir)))) return;
  await adoptState(dir, await fetchAuthorityState(access, listen.address), Date.now());
}

export async function followAuthorities(
  parts: Parts, log: Pick<Logger, 'warn'>, signal: AbortSignal,
): Promise<void> {
  const { listDir, listen } = parts;
  const reasons = new Map<string, string>();
  const follow = async (place: EndpointAddress): Promise<void> => {
    const reason = await followAuthority(parts, place).then(() => '', (one: Error) => one.message);
    if (reason !== '' && reason !== reasons.get(place.address)) {
      log.warn({ reason }, 'the roots of another authority could not be compared; will retry');
    }
    reasons.set(place.address, reason);
  };
  while (await sleep(everyMs, true, { signal }).catch(() => false)) {
    const places = hasGrown(listDir) ? placesOf(listDir, listen) ?? [] : [];
    await Promise.all(places.filter(({ address }) => address !== listen.address).map(follow));
  }
}
