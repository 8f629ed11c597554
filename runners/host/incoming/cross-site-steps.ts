/**
 * The target's steps of a cross-site migration. The target site has its own Temporal and ledger, so
 * the source's runner forwards these steps to the target's runner. That runner authorizes the
 * caller and translates each step into an event for its own ledger.
 */
import type { TLSSocket } from 'node:tls';
import { z } from 'zod';
import type { StepCall, VmSteps } from '../../../activities/host-activities.ts';
import { epochAmongSites, firstEpochOf, siteEpochOf } from '../../../contracts/epoch.ts';
import { hardwareOf } from '../../../contracts/guest/hardware.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { codedErrorOf } from '../../../contracts/foreign-errors.ts';
import { isVmName, parseMigrationId } from '../../../contracts/identity.ts';
import type { HostName } from '../../../contracts/identity.ts';
import type { HostActivities, StepInput } from '../../../contracts/migration.ts';
import type { LedgerEvent, VmEntry } from '../../../contracts/ownership.ts';
import type { RunningVm, VmSpec } from '../../../contracts/runner.ts';
import { answerOnce, askOnce } from '../../../lib/rpc/exchange.ts';
import { errorOf, wireFailure, wireFailureOf } from '../../../lib/rpc/wire-failure.ts';
import { connectTls } from '../../../lib/pki/tls.ts';
import { canonicalJson } from '../../ownership/signing.ts';
import { specOfRunning } from '../../hypervisor/inspection.ts';
import type { HostContext } from '../host-context.ts';
import {
  proposeUntilAnswered, readEntry, requireOwner, requirePreparing,
} from '../migration/ledger-steps.ts';
import type { SidePeers } from '../migration/peer-link.ts';

const protocol = 'novacron-steps';
const connectTimeoutMs = 5_000;
const stepNames = ['checkTarget', 'prepareTarget', 'verifyTarget', 'discardTarget'] as const;
type CrossSiteStep = (typeof stepNames)[number];

/** What decides is checked; the rest is as a workflow of this site would say it. */
const request = z.strictObject({
  version: z.literal(1),
  /** What the group of sites calls the VM. */
  of: z.string().max(100),
  step: z.enum(stepNames),
  input: z.looseObject({
    vm: z.string().refine(isVmName), epoch: z.int().min(1),
    migration: z.string().refine((text) => parseMigrationId(text) !== null),
    source: z.string(), target: z.string(),
  }),
});
const answer = z.union([
  z.strictObject({ answer: z.unknown().optional() }),
  z.strictObject({ error: wireFailure }),
]);

/**
 * The epoch that both hosts use for a cross-site migration: the one before the VM's first epoch at
 * the next site.
 */
export const epochBetweenSites = (entry: Pick<VmEntry, 'epoch' | 'site'>): number =>
  firstEpochOf(siteEpochOf(epochAmongSites(entry)) + 1) - 1;

/** Wraps a host's operations so that steps for a remote target are forwarded to it. */
function withRemoteTargets(own: VmSteps, context: HostContext): VmSteps {
  const step = <Name extends CrossSiteStep>(name: Name): VmSteps[Name] =>
    ((input: StepInput, call: StepCall): Promise<unknown> => (input.far === undefined
      ? (own[name] as (input: StepInput, call: StepCall) => Promise<unknown>)(input, call)
      : askRemoteSite(context, { step: name, input }, call))) as VmSteps[Name];
  return {
    ...own, checkTarget: step('checkTarget'), prepareTarget: step('prepareTarget'),
    verifyTarget: step('verifyTarget'), discardTarget: step('discardTarget'),
  };
}

async function askRemoteSite(
  { world, config, revoked, volumes }: HostContext,
  { step, input }: { readonly step: CrossSiteStep; readonly input: StepInput },
    { signal }: StepCall,
): Promise<unknown> {
  const { far, ...plain } = input;
  const entry = await readEntry(world, input.vm);
  const of = entry?.site?.vm;
  if (far === undefined || entry === null || of === undefined) {
    throw new CodedError('ownership/refused', `no other site knows ${input.vm}`);
  }
  // The target cannot reach this site's ledger, so the check and the permit are made for it here.
  if (step === 'prepareTarget') {
    requireOwner(entry, input.source);
    requirePreparing(entry, input.migration);
    const { volumePermit } = entry;
    if (volumePermit !== undefined) await volumes.gates.admitTarget(entry, volumePermit);
  }
  const socket = await connectTls({
    host: far.address, port: far.port, protocol, material: config.tls, revoked,
    expected: [{ role: 'host', name: input.target }], timeoutMs: connectTimeoutMs,
  });
  try {
    socket.setKeepAlive(true, connectTimeoutMs);
    const told = { ...plain, epoch: epochAmongSites(entry) };
    const said = answer.parse(await askOnce(socket, { version: 1, of, step, input: told }, signal));
    if ('error' in said) throw errorOf(said.error);
    return said.answer;
  } finally {
    socket.destroy();
  }
}

/** Runs steps for hosts of other sites, as far as this site's ledger allows. */
export class CrossSiteSteps implements SidePeers {
  readonly protocol = protocol;
  /** Each migration from another site has a step or two open. */
  readonly connectionCountMax = 64;
  #parts: { readonly own: VmSteps; readonly context: HostContext } | null = null;

  /**
   * Serves requests with `own` from now on; earlier callers must retry. Returns the operations for
   * this site's workflows, whose targets may be remote.
   */
  join(own: VmSteps, context: HostContext): VmSteps {
    this.#parts = { own, context };
    return withRemoteTargets(own, context);
  }

  take(socket: TLSSocket, from: HostName): void {
    answerOnce(socket, connectTimeoutMs, (message, gone) => this.#answer(message, from, gone).then(
      (said) => ({ answer: said }),
      (error: unknown) => ({ error: wireFailureOf(codedErrorOf(error)) })));
  }

  async #answer(message: unknown, from: HostName, signal: AbortSignal): Promise<unknown> {
    const { step, of, input: said } = request.parse(message);
    if (this.#parts === null) throw new CodedError('host/unreachable', 'the runner is starting');
    const { own, context } = this.#parts;
    const { world, host, log } = context;
    const given = { ...said, epoch: epochBetweenSites({ epoch: said.epoch }) } as unknown as
      Parameters<HostActivities['prepareTarget']>[0];
    const { vm, migration } = given;
    const entry = await readEntry(world, vm);
    if (entry?.site?.vm !== of || given.source !== from || given.target !== host) {
      throw new CodedError('ownership/refused',
        `${of} may not come here: this site expects it after \`novacron site expect\``);
    }
    log.info({ vm, migration, step, from }, 'asked by a host of another site');
    const propose = async (event: LedgerEvent): Promise<void> => {
      const verdict = await proposeUntilAnswered(world, [event]);
      if (!verdict.accepted) throw new CodedError(verdict.code, verdict.reason);
    };
    if (step === 'checkTarget' || step === 'prepareTarget') {
      const input = { ...given, running: asExpected(given.running, entry) };
      if (step === 'checkTarget') return own.checkTarget(input, { signal });
      await propose({ kind: 'prepare', vm, migration, epoch: entry.epoch, target: host,
        postCopyAllowed: false, commitDelegated: true, siteEpoch: siteEpochOf(said.epoch) });
      // The ledger shows the cloud-init data only now that this host is the target.
      const running = asExpected(given.running, await readEntry(world, vm) ?? entry);
      return own.prepareTarget({ ...given, running }, { signal });
    }
    if (step === 'verifyTarget') return own.verifyTarget(given, { signal });
    await own.discardTarget(given, { signal });
    const reason = `given up by ${from}`;
    return propose({ kind: 'abort', vm, migration, epoch: entry.epoch, reason });
  }
}

/** Its VMM is made as this site's own spec says, which has to be the same machine. */
function asExpected(running: RunningVm, { spec }: VmEntry): RunningVm {
  const machineOf = (vm: RunningVm | VmSpec): string => canonicalJson([
    vm.machineType, vm.cpuModel, vm.vcpuCount, vm.memoryBytes,
    vm.disks.map((disk) => [disk.name, disk.format, 'shared' in disk ? disk.shared
      : 'volume' in disk ? disk.volume : null]),
    vm.nics.map(({ name, macAddress, model, mtu }) => [name, macAddress, model ?? 0, mtu ?? 0]),
    hardwareOf('incarnation' in vm ? specOfRunning(vm) : vm),
  ]);
  if (machineOf(running) !== machineOf(spec)) {
    throw new CodedError('preflight/layout',
      `this site expects ${spec.name} as another machine than it is: novacron site expect`);
  }
  const { nics, boot, failover } = spec;
  // Each site boots the VM from its own files.
  const { bootFiles: _ofSource, ...machine } = running;
  return { ...machine, nics, boot, failover };
}
