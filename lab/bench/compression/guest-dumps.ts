/**
 * Memory of real guests in files: one guest at two times, and another one of the same image. They
 * boot without a network and without a lab; nothing of them stays but the files.
 */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../../contracts/failures.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { runCommand } from '../../command.ts';
import type { GuestImage, QemuProgram } from '../../guest-image.ts';
import { benchCpuModel, benchMachineType } from '../engines/qemu-process.ts';

const mebibyte = 1_048_576;
/** Booting under TCG beside other work. */
const bootMsMax = 120_000;

/** Files of the same size, holes where a guest never had anything. */
export interface GuestDumps {
  readonly old: string;
  /** The same guest some seconds later. */
  readonly present: string;
  /** Another guest that booted from the same files. */
  readonly alike: string;
}

/** What is dumped, and where to. */
export interface DumpOrder {
  readonly program: QemuProgram;
  readonly image: GuestImage;
  readonly folder: string;
  readonly memoryBytes: number;
  readonly seconds: number;
}

interface Guest {
  readonly process: ChildProcess;
  readonly memoryPath: string;
  readonly consolePath: string;
}

function start({ program, image, folder, memoryBytes }: DumpOrder, name: string): Guest {
  const [memoryPath, consolePath] = [join(folder, `${name}.ram`), join(folder, `${name}.console`)];
  const [command = '', ...words] = program.command;
  const size = `${memoryBytes / mebibyte}M`;
  const process = spawn(command, [
    ...words, '-nodefaults', '-no-user-config', '-display', 'none', '-accel', 'tcg,thread=multi',
    '-machine', `${benchMachineType},memory-backend=ram0`, '-cpu', benchCpuModel, '-m', size,
    '-object', `memory-backend-file,id=ram0,size=${size},mem-path=${memoryPath},share=on`,
    '-kernel', image.kernel, '-initrd', image.initrd, '-serial', `file:${consolePath}`,
    '-append', `${image.kernelCommandLine} novacron.pattern=8M novacron.rate=1M novacron.data=8M`,
    '-device', 'virtio-rng-pci',
  ], { stdio: 'ignore', env: { ...globalThis.process.env, ...program.environment } });
  return { process, memoryPath, consolePath };
}

/** The witness counts on the console once everything that it was told to hold is there. */
async function whenItCounts({ process, consolePath }: Guest): Promise<void> {
  const counts = (): boolean =>
    existsSync(consolePath) && /^tick \d+/m.test(readFileSync(consolePath, 'utf8'));
  await pollUntil(() => counts() || process.exitCode !== null, { timeoutMs: bootMsMax });
  if (!counts()) {
    throw new CodedError('vm/start-failed', `a guest did not boot: see ${consolePath}`);
  }
}

/** Copies memory while the guest stands, so that every page is of one moment. */
async function dump({ process, memoryPath }: Guest, path: string): Promise<string> {
  process.kill('SIGSTOP');
  try {
    await runCommand(['cp', '--sparse=always', memoryPath, path], { timeoutMs: 120_000 });
  } finally {
    process.kill('SIGCONT');
  }
  return path;
}

/** Boots two guests and dumps them. Failure: vm/start-failed. */
export async function dumpGuests(order: DumpOrder): Promise<GuestDumps> {
  const { folder, seconds } = order;
  const guests = ['one', 'other'].map((name) => start(order, name));
  try {
    const [one, other] = guests as [Guest, Guest];
    await Promise.all(guests.map(whenItCounts));
    const old = await dump(one, join(folder, 'old'));
    await sleep(seconds * 1_000);
    return {
      old, present: await dump(one, join(folder, 'present')),
      alike: await dump(other, join(folder, 'alike')),
    };
  } finally {
    for (const { process } of guests) {
      if (process.exitCode !== null) continue;
      process.kill('SIGKILL');
      await once(process, 'exit');
    }
  }
}
