/** Asks a short-lived QEMU without a guest which CPUs and network offloads this host can offer. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { pollUntil } from '../../lib/poll.ts';
import { readModel, readNicOffloads } from './inspection.ts';
import type { QemuBinary } from './qemu-binary.ts';
import { QmpClient } from './qmp/client.ts';
import { cpuDefinitionsReply } from './qmp/replies.ts';

/** QEMU listens within a second, on a loaded host within ten. */
const probeTimeoutMs = 10_000;

/** The CPUs that guests can have on a host. */
export interface CpuOffer {
  readonly flags: readonly string[];
  readonly models: readonly string[];
  /** Those of `models` whose flags it has all. */
  readonly runnable: readonly string[];
  /** The host's vendor, which every guest sees under KVM. Null under TCG: the model decides. */
  readonly vendor: string | null;
}

interface ProbeOptions {
  readonly qemu: QemuBinary;
  readonly accelerator: 'tcg' | 'kvm';
  /** For the probe's socket. */
  readonly runtimeDirectory: string;
}

async function probe<T>(
  { qemu, accelerator, runtimeDirectory }: ProbeOptions, args: readonly string[],
  ask: (qmp: QmpClient) => Promise<T>,
): Promise<T> {
  const socketPath = join(runtimeDirectory, `probe-${randomBytes(3).toString('hex')}`);
  const [program = '', ...before] = qemu.command;
  // With `wait=off`, a QEMU that starts this fast can accept its client while the monitor moves to
  // its own thread, and then never answers.
  const child = spawn(program, [
    ...before, '-nodefaults', '-no-user-config', '-display', 'none', '-S', '-accel', accelerator,
    ...args, '-qmp', `unix:${socketPath},server=on,wait=on`,
  ], { stdio: ['ignore', 'ignore', 'pipe'], env: { ...process.env, ...qemu.environment } });
  let [output, hasExited] = ['', false];
  child.stderr.on('data', (chunk: Buffer) => { output = `${output}${String(chunk)}`.slice(-400); });
  child.once('error', (error) => { output = error.message; });
  child.once('close', () => { hasExited = true; });
  const failure = (): CodedError => {
    const said = output.replace(/^.*waiting for connection.*$/m, '').trim();
    const reason = said || (hasExited ? 'it has ended' : `no answer in ${probeTimeoutMs} ms`);
    return new CodedError('vm/start-failed', `${program} does not start: ${reason}`);
  };
  try {
    const qmp = await pollUntil(() => {
      if (hasExited) throw failure();
      return QmpClient.connect({ socketPath }).catch(() => null);
    }, { timeoutMs: probeTimeoutMs, intervalMs: 50 });
    if (qmp === null) throw failure();
    return await ask(qmp);
  } finally {
    child.kill('SIGKILL');
    await rm(socketPath, { force: true });
  }
}

/** Reads the CPU offer from any VMM of the host. */
export async function readCpuOffer(
  qmp: QmpClient, accelerator: ProbeOptions['accelerator'],
): Promise<CpuOffer> {
  const [max, models] = await Promise.all([
    readModel(qmp, 'max'), qmp.execute('query-cpu-definitions', { reply: cpuDefinitionsReply })]);
  // QEMU never enables topoext in `max`, but grants it to the EPYC models, which all need it.
  const epycLacks = models.find(({ name }) => name === 'EPYC')?.['unavailable-features'];
  return {
    flags: epycLacks?.includes('topoext') === false ? [...max.flags, 'topoext'] : max.flags,
    models: models.map(({ name }) => name),
    runnable: models.flatMap((one) => (one['unavailable-features']?.length === 0 ? one.name : [])),
    vendor: accelerator === 'kvm' ? max.vendor : null,
  };
}

/** This host's offer to guests. */
export class QemuOffer {
  readonly cpu: CpuOffer;
  readonly #options: ProbeOptions;
  readonly #offloads = new Map<string, readonly string[]>();

  private constructor(options: ProbeOptions, cpu: CpuOffer) {
    this.#options = options;
    this.cpu = cpu;
  }

  /** Failure: vm/start-failed. */
  static async probe(options: ProbeOptions): Promise<QemuOffer> {
    return new QemuOffer(options,
      await probe(options, ['-machine', 'none'], (qmp) => readCpuOffer(qmp, options.accelerator)));
  }

  /** The kernel-dependent offloads of a network card here, tried on a tap that stays down. */
  async nicOffloads(machineType: string): Promise<readonly string[]> {
    const offloads = this.#offloads.get(machineType) ?? await probe(this.#options, [
      '-machine', machineType, '-netdev', 'tap,id=tap,script=no,downscript=no',
      '-device', 'virtio-net-pci,id=nic,netdev=tap,romfile=',
    ], (qmp) => readNicOffloads(qmp, 'nic'));
    this.#offloads.set(machineType, offloads);
    return offloads;
  }
}
