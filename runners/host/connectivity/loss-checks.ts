/**
 * Adds the loss of a VM's network or protection to a host's operations: the source reports what the
 * VM has, the target compares, and a start, which is never refused, warns.
 */
import type { VmSteps } from '../../../activities/host-activities.ts';
import { reportedConnectivity } from '../../../contracts/placement/connectivity.ts';
import type { SegmentLink, SourceConnections } from '../../../contracts/placement/connectivity.ts';
import { CodedError, failureReport, type FailureReport } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { StepInput } from '../../../contracts/migration.ts';
import type { NicSpec } from '../../../contracts/runner.ts';
import { hostKey } from '../../../contracts/vm-index/query.ts';
import { findRepository } from '../../../lib/repository/registry.ts';
import { markDirectory } from '../../../lib/repository/usability.ts';
import { segmentPorts } from '../../segments.ts';
import type { HostContext } from '../host-context.ts';
import type { HostConnectivity } from './host-connectivity.ts';
import {
  attachmentProblem, networkLoss, protectionLoss, warningOf, weighLosses,
} from './losses.ts';
import type { Attachment, Loss } from './losses.ts';

export interface LossCheckParts extends Pick<HostContext, 'config' | 'host' | 'ledger'> {
  readonly connectivity: HostConnectivity;
}

interface ArrivingVm {
  readonly nics: readonly NicSpec[];
  readonly connections?: SourceConnections | undefined;
}

/** One for each segment of the cards whose link is known. */
function attachmentsOf(
  { config, host }: LossCheckParts, nics: readonly NicSpec[],
  links: Readonly<Record<string, SegmentLink>>,
): (Attachment & { readonly nic: string })[] {
  return Object.entries(segmentPorts(config)).flatMap(([segment, { bridge }]) => {
    const [nic, link] = [nics.find((one) => one.segment === segment)?.name, links[segment]];
    return nic === undefined || link === undefined ? [] : [{ nic, segment, host, bridge, link }];
  });
}

async function sourceRepository(
  { ledger, connectivity }: LossCheckParts, vm: VmName,
): Promise<SourceConnections['repository']> {
  const name = (await ledger.readVm(vm))?.protection?.repository;
  if (name === undefined) return null;
  const entry = await findRepository(ledger, name);
  const isUsable = (await connectivity.check(entry)).state === 'usable';
  const mark = isUsable ? await markDirectory(entry) : undefined;
  return { name, isUsable, ...(mark !== undefined && { mark }) };
}

async function sourceConnections(
  parts: LossCheckParts, vm: VmName, nics: readonly NicSpec[],
): Promise<SourceConnections> {
  const [links, repository] =
    await Promise.all([parts.connectivity.readLinks(), sourceRepository(parts, vm)]);
  return {
    links: Object.fromEntries(attachmentsOf(parts, nics, links).map((one) => [one.nic, one.link])),
    repository,
  };
}

async function lostProtection(
  { ledger, host, connectivity }: LossCheckParts, vm: VmName,
  source: SourceConnections['repository'] | undefined,
): Promise<Loss | null> {
  const { owner, protection } = await ledger.readVm(vm) ?? {};
  if (protection === undefined) {
    const isFromOtherSite = owner === null;
    return !source || !isFromOtherSite ? null : { of: 'protection', isCertain: false,
      detail: `repository ${source.name} protects it only at its present site; protect it again` };
  }
  const { repository } = protection;
  const same = source?.name === repository ? source : undefined;
  const entry = (await ledger.listRepositories()).find(({ name }) => name === repository);
  // The ledger tells an edge host only of the repositories of the VMs that it has.
  return protectionLoss({ host, repository }, entry === undefined
    ? { state: 'not-checked', reason: 'it learns its settings only when the VM has arrived' }
    : await connectivity.check(entry, same?.mark), same);
}

async function lossesOf(
  parts: LossCheckParts, { vm, source, target }: StepInput, { nics, connections }: ArrivingVm,
): Promise<Loss[]> {
  if (source === target) return [];
  const isLocal = Object.values(connections?.links ?? {}).includes('host-local');
  const [links, protection, entries] = await Promise.all([
    parts.connectivity.readLinks(), lostProtection(parts, vm, connections?.repository),
    isLocal ? parts.ledger.listVms({ keys: [hostKey(source)] }) : [],
  ]);
  const others = entries.filter((one) =>
    one.owner === source && one.vm !== vm && one.phase !== 'absent');
  const network = attachmentsOf(parts, nics, links).map((here) => networkLoss(here, {
    host: source, link: connections?.links[here.nic],
    neighbours: others.filter(({ spec }) => spec.nics.some((nic) => nic.segment === here.segment))
      .map((one) => one.vm).sort(),
  }));
  return [...network, protection].filter((loss) => loss !== null);
}

/** No consent helps here: a running VM's card cannot be attached to a missing bridge. */
const missingBridges = (parts: LossCheckParts, { nics }: ArrivingVm): FailureReport[] =>
  attachmentsOf(parts, nics, parts.connectivity.links).filter(({ link }) => link === 'missing')
    .map((one) => failureReport('preflight/segment', attachmentProblem(one) ?? ''));

/** A segment that no host has connected is host-local on purpose. */
async function startWarnings(parts: LossCheckParts, vm: VmName): Promise<FailureReport[]> {
  const { ledger, connectivity, host } = parts;
  const [entry, links] = await Promise.all([ledger.readVm(vm), connectivity.readLinks()]);
  if (entry === null) return [];
  const cut = attachmentsOf(parts, entry.spec.nics, links).filter(({ link }) => link !== 'uplink');
  const connected = (cut.length === 0 ? [] : await ledger.listHosts())
    .filter(({ facts }) => facts.name !== host)
    .flatMap(({ facts }) => reportedConnectivity(facts.features).connectedSegments);
  const repository = entry.protection?.repository;
  const problem = repository === undefined ? undefined : connectivity.problemOf(repository);
  return [
    ...cut.filter(({ segment, link }) => link !== 'host-local' || connected.includes(segment))
      .map((one) => warningOf({ of: 'network', detail: attachmentProblem(one) ?? '' })),
    ...problem === undefined ? []
      : [warningOf({ of: 'protection', detail: `repository ${repository}: ${problem}` })],
  ];
}

export function withLossChecks(own: VmSteps, parts: LossCheckParts): VmSteps {
  const weighRunning = async (input: Parameters<VmSteps['checkTarget']>[0]) => {
    const { obstacles, warnings } = weighLosses(await lossesOf(parts, input, input.running), input);
    return { obstacles: [...missingBridges(parts, input.running), ...obstacles], warnings };
  };
  return {
    ...own,
    inspectVm: async (step, call) => {
      const running = await own.inspectVm(step, call);
      return { ...running, connections: await sourceConnections(parts, step.vm, running.nics) };
    },
    inspectStoppedVm: async (step, call) => {
      const vm = await own.inspectStoppedVm(step, call);
      return { ...vm, connections: await sourceConnections(parts, step.vm, vm.spec.nics) };
    },
    checkTarget: async (input, call) => {
      // Side by side, and reported last: consent is of no use while anything else refuses.
      const [, { obstacles: [first], warnings }] =
        await Promise.all([own.checkTarget(input, call), weighRunning(input)]);
      if (first !== undefined) throw new CodedError(first.code, first.detail);
      return { warnings };
    },
    surveyTarget: async (input, call) => {
      const [found, { obstacles, warnings }] =
        await Promise.all([own.surveyTarget(input, call), weighRunning(input)]);
      return {
        ...found, obstacles: [...found.obstacles, ...obstacles],
        warnings: [...found.warnings ?? [], ...warnings],
      };
    },
    checkStoppedVm: async (input, call) => {
      const found = await own.checkStoppedVm(input, call);
      // An older workflow would take a warning for an obstacle.
      if (input.acceptLoss === undefined) return found;
      const { spec: { nics }, connections } = input.stopped;
      const { obstacles, warnings } =
        weighLosses(await lossesOf(parts, input, { nics, connections }), input);
      return [...found, ...obstacles, ...warnings];
    },
    startVm: async (step, call) => {
      const started = await own.startVm(step, call);
      // The VM runs, so a failed look must not fail the step. An edge host may have no ledger.
      const warnings = parts.config.edge ? [] : await startWarnings(parts, step.vm).catch(() => []);
      return warnings.length === 0 ? started : { ...started, warnings };
    },
  };
}
