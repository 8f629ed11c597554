/** Who has yet to follow the present step of a rotation, by what all authorities know. */
import type { EndpointAddress } from '../rpc/authority-wire.ts';
import { fetchAuthorityState } from './authority-client.ts';
import { endpointMaterial } from './authority-endpoint.ts';
import { isEndpoint, openAuthority } from './certificates.ts';
import { affectedHolders, holderIdOf, isAnyHolderPast, readyHolders } from './holders.ts';
import { isLogin } from './logins.ts';
import { readGaps } from './record-gaps.ts';
import { parseRoots, phaseOf, stageOf, type Phase } from './roots.ts';

export interface Laggard {
  /** `role/name`, or `authority/ADDRESS` for a control machine's. */
  readonly identity: string;
  readonly serial: string | null;
  readonly reason: string;
}

const lacks: Record<Phase, string> = {
  trusting: 'has not reported that it trusts the new root',
  reissuing: 'has not reported a certificate from the new root',
  settled: 'has not reported that it dropped the old root',
};

/** `authorities` are the endpoints of all control machines, this one's included. */
export async function laggardsOf(
  dir: string, authorities: readonly EndpointAddress[], nowMs: number,
): Promise<Laggard[]> {
  const { roots } = await openAuthority(dir);
  const affected = (await affectedHolders(dir, nowMs)).filter((one) => !isEndpoint(one.identity));
  if (affected.length === 0 && roots.length === 1) return [];
  const ready = new Set(await readyHolders(dir, nowMs));
  const behind = await Promise.all(authorities.map(async (endpoint) => {
    const reason = await fetchAuthorityState({ endpoint, material: endpointMaterial(dir) }).then(
      (state) => {
        if (stageOf(parseRoots(state.caPem, endpoint.address)) !== stageOf(roots)) {
          return 'is at another step';
        }
        for (const id of state.ready) ready.add(id);
        return state.problem;
      }, ({ message }: Error) => message);
    const identity = `authority/${endpoint.address}`;
    return reason === null ? [] : { identity, serial: null, reason };
  }));
  const phase = phaseOf(roots);
  return [...behind.flat(), ...affected.filter((one) => !ready.has(holderIdOf(one))).map(
    ({ identity, serial, notAfterMs }) => ({
      identity: `${identity.role}/${identity.name}`, serial,
      reason: isLogin(identity)
        ? `a login, which ends at ${new Date(notAfterMs).toISOString()}` : lacks[phase],
    }))];
}

const goOn = 'First end this rotation with `novacron cert authority switch` and `retire`';

/** Why holders may have certificates from a new root that has not signed here yet, or null. */
export async function whyNewRootMaySign(
  dir: string, authorities: readonly EndpointAddress[],
): Promise<string | null> {
  const stage = stageOf((await openAuthority(dir)).roots);
  if (readGaps(dir).some((gap) => gap.stage === stage)) {
    return `this authority was restored from a backup, and they may be a step ahead. ${goOn}`;
  }
  if (await isAnyHolderPast(dir, stage)) return `a holder has reported a later step. ${goOn}`;
  const reasons = await Promise.all(authorities.map((endpoint) =>
    fetchAuthorityState({ endpoint, material: endpointMaterial(dir) }).then(
      ({ caPem }) => (stageOf(parseRoots(caPem, endpoint.address)) > stage
        ? `the authority at ${endpoint.address} is at a later step. ${goOn}` : null),
      ({ message }: Error) => `the step of an authority is unknown (${message}). Start or remove `
        + 'its control machine, and repeat the command')));
  return reasons.find((reason) => reason !== null) ?? null;
}
