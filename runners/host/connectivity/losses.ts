/** What a VM would lose on a target: its network or its protection. Pure. */
import type {
  LossConsent, SegmentLink, SourceConnections,
} from '../../../contracts/placement/connectivity.ts';
import { failureReport, type FailureReport } from '../../../contracts/failures.ts';
import type { RepositoryVerdict } from '../../../contracts/recovery/repository-check.ts';

export interface Loss {
  readonly of: 'network' | 'protection';
  /** The source is known to have what the target is known to lack. */
  readonly isCertain: boolean;
  readonly detail: string;
}

const bridgeTexts: Readonly<Record<Exclude<SegmentLink, 'uplink'>, string>> = {
  'no-carrier': 'has no carrier', 'host-local': 'has no uplink', 'missing': 'does not exist',
};

/** A segment on one host. */
export interface Attachment {
  readonly segment: string;
  readonly host: string;
  readonly bridge: string;
  readonly link: SegmentLink;
}

export const attachmentProblem = ({ segment, host, bridge, link }: Attachment): string | null =>
  (link === 'uplink' ? null
    : `the bridge ${bridge} of segment ${segment} ${bridgeTexts[link]} on ${host}`);

const namedCountMax = 4;

export function networkLoss(target: Attachment, source: {
  readonly host: string;
  /** Undefined if the source does not report it. */
  readonly link: SegmentLink | undefined;
  /** The other VMs on that segment of the source. */
  readonly neighbours: readonly string[];
}): Loss | null {
  const { host, link, neighbours } = source;
  const more = neighbours.length - namedCountMax;
  const left = link !== 'host-local' || neighbours.length === 0 ? null
    : `segment ${target.segment} has no uplink on ${host}, so the VM cannot reach ${
      neighbours.slice(0, namedCountMax).join(', ')}${more > 0 ? ` and ${more} more` : ''} there`;
  const problem = attachmentProblem(target);
  if (problem !== null && link === 'uplink') {
    return { of: 'network', isCertain: true, detail: `${problem}; on ${host} it is connected` };
  }
  const detail = [problem, left].filter((part) => part !== null).join('; ');
  return detail === '' ? null : { of: 'network', isCertain: false, detail };
}

/** A store that fails for both hosts is an outage, which must not keep a VM from moving. */
export function protectionLoss(
  target: { readonly host: string; readonly repository: string }, verdict: RepositoryVerdict,
  source: SourceConnections['repository'] | undefined,
): Loss | null {
  if (verdict.state === 'usable') return null;
  const { host, repository } = target;
  return {
    of: 'protection', isCertain: verdict.state === 'failed' && source?.isUsable === true,
    detail: `repository ${repository}: ${verdict.state === 'failed' ? verdict.failure.detail
      : `${host} could not check it: ${verdict.reason}`}`,
  };
}

export const warningOf = ({ of, detail }: Omit<Loss, 'isCertain'>): FailureReport =>
  failureReport(`vm/${of}-loss`, detail);

/** A certain loss is an obstacle unless it is accepted; every other loss is a warning. */
export function weighLosses(losses: readonly Loss[], { acceptLoss }: LossConsent): {
  readonly obstacles: readonly FailureReport[]; readonly warnings: readonly FailureReport[];
} {
  const isRefused = ({ isCertain }: Loss): boolean => isCertain && acceptLoss === false;
  return {
    obstacles: losses.filter(isRefused)
      .map(({ of, detail }) => failureReport(`preflight/${of}-loss`, detail)),
    warnings: losses.filter((loss) => !isRefused(loss)).map(warningOf),
  };
}
