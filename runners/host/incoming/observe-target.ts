/** Measures the current state of this host for preflight.ts. Changes nothing. */
import { access, constants, statfs } from 'node:fs/promises';
import { release } from 'node:os';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { RunningDisk, RunningVm } from '../../../contracts/runner.ts';
import { askVolumeGate } from '../../gates/volume-gate.ts';
import { runProgram } from '../../hypervisor/run-program.ts';
import { withInterfaceOn } from '../../hypervisor/tap.ts';
import { segmentPorts } from '../../segments.ts';
import type { HostContext } from '../host-context.ts';
import { bootFileObstacle } from './boot-file-transfer.ts';
import { plainAddress, type TargetObservations } from './preflight.ts';

/** First Linux with PAGEMAP_SCAN. */
const kernelMin = [6, 7] as const;
/** Two probes a second apart find an owner of the address on a local segment. */
const arpProbeCount = 2;

/** Returns why dirty tracking cannot work on this kernel, or null. */
export async function kernelObstacle(): Promise<string | null> {
  const [major = 0, minor = 0] = release().split('.').map(Number);
  if (major < kernelMin[0] || (major === kernelMin[0] && minor < kernelMin[1])) {
    return `Linux ${release()} has no PAGEMAP_SCAN, 6.7 or newer has`;
  }
  try {
    await access('/dev/userfaultfd', constants.R_OK | constants.W_OK);
    return null;
  } catch {
    return '/dev/userfaultfd can not be opened (CONFIG_USERFAULTFD, Linux 6.1 or newer)';
  }
}

/**
 * Whether another machine answers for the address on the bridge's segment. The VM itself answers
 * with its own MAC and does not count.
 */
async function isAnswered(
  options: { readonly bridge: string; readonly address: string; readonly mac: string },
): Promise<boolean> {
  const { bridge, address, mac } = options;
  const text = await runProgram(
    ['busybox', 'arping', '-D', '-c', String(arpProbeCount), '-w', String(arpProbeCount),
      '-I', bridge, address],
    { failure: 'host/unreachable', timeoutMs: 10_000, answerCodes: [1], isUrgent: true },
  );
  const answers = [...text.matchAll(/\[([0-9a-fA-F:]{11,17})\]/g)].map((match) =>
    (match[1] ?? '').toLowerCase().split(':').map((part) => part.padStart(2, '0')).join(':'));
  return answers.some((answer) => answer !== mac);
}

/** Asks each volume's gate where it stands: it serves the VM, and is not above its epoch. */
export async function volumeObstacles(
  { config, revoked }: HostContext,
  running: Pick<RunningVm, 'name'> & { disks: readonly Pick<RunningDisk, 'name' | 'shared'>[] },
  entry: VmEntry | null,
): Promise<readonly string[]> {
  const found: string[] = [];
  for (const { shared, name } of running.disks) {
    if (shared === undefined) continue;
    if (config.volumePath === null) {
      found.push(`disk ${name}: no volumePath in the configuration`);
      continue;
    }
    try {
      const gate = await askVolumeGate(
        { wish: 'look', vm: running.name, volume: shared, epoch: 0 },
        { material: config.tls, revoked },
      );
      // Of a VM that another site has this one does not know the epoch.
      if (entry !== null && entry.owner !== null && gate > entry.epoch) {
        found.push(`disk ${name}: its gate is at epoch ${gate}, the ledger at ${entry.epoch}`);
      }
    } catch (error) {
      found.push(`disk ${name}: ${error instanceof CodedError ? error.detail : String(error)}`);
    }
  }
  return found;
}

/** The addresses of the VM that another machine answers for. A silent guest costs two seconds. */
async function answeredAddresses({ config }: HostContext, { nics }: RunningVm): Promise<string[]> {
  const found = await Promise.all(nics.map(async ({ address, macAddress, segment }) => {
    const plain = plainAddress(address ?? '');
    const port = segmentPorts(config)[segment];
    if (port === undefined || plain === null || segment === config.routed?.segment) return [];
    const isTaken = await withInterfaceOn(port,
      (bridge) => isAnswered({ bridge, address: plain, mac: macAddress }));
    return isTaken ? [plain] : [];
  }));
  return found.flat();
}

/** Collects everything that can be measured without touching the VM. */
export async function observeTarget(
  context: HostContext, running: RunningVm, entry: VmEntry | null,
): Promise<TargetObservations> {
  const { config, hypervisor, host, baselines, offer } = context;
  const hasOffloads = (running.nicOffloads ?? []).length > 0
    && context.facts.machineTypes.includes(running.machineType);
  const [addressesAnswered, disk, kept, look, memory, nicOffloads, bootFiles, volumes] =
    await Promise.all([
      answeredAddresses(context, running), statfs(config.stateDir), baselines.heldBytes(),
      hypervisor.look(running.name), context.memory.room(running.name),
      hasOffloads ? offer.nicOffloads(running.machineType) : [],
      bootFileObstacle(context, running), volumeObstacles(context, running, entry),
    ]);
  return {
    memory, addressesAnswered, nicOffloads,
    // Baselines are evicted for an incoming VM.
    diskFreeBytes: disk.bavail * disk.bsize + kept.disk,
    namesTaken: entry?.owner === host || look.runState === 'running'
      ? [hypervisor.paths(running.name).directory] : [],
    cpu: offer.cpu,
    bootFileObstacle: bootFiles,
    kernelObstacle: await kernelObstacle(),
    volumeObstacles: volumes,
  };
}
