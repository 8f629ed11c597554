#!/usr/bin/env node
/**
 * `novacron-host`: inspects and stops VMs on this host through the runner's local socket, without
 * Temporal. Exit codes: 0 ok, 1 internal, 2 usage, 3 refused, 6 the runner is unreachable.
 */
import { rm } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { Command, CommanderError, Option } from 'commander';
import { CodedError, failureReport, readFailure } from '../../contracts/failures.ts';
import { functionFailure } from '../../contracts/functions/function.ts';
import { isVmName } from '../../contracts/identity.ts';
import type { VmName } from '../../contracts/identity.ts';
import { formatBytes } from '../../contracts/units.ts';
import type { Bytes } from '../../contracts/units.ts';
import {
  askHost, attachConsole, openConsoleStream, profileMsMax, shutdownFlagName, unclaimedName,
} from '../../client/host-socket.ts';
import { finishRunner } from './runner-exit.ts';

/** Where the systemd unit puts the runtime directory. */
const defaultSocket = '/run/novacron/host.sock';

interface Options {
  readonly socket: string;
  readonly json?: boolean;
}

function checkedVm(text: string): VmName {
  if (isVmName(text)) return text;
  throw new CodedError('input/invalid',
    `${JSON.stringify(text.slice(0, 80))}: a VM name is 1 to 40 of a-z, 0-9 and '-'`);
}

function printJson(command: string, fields: object): void {
  process.stdout.write(
    `${JSON.stringify({ version: 1, command, ok: true, exitCode: 0, ...fields })}\n`);
}

async function list({ socket, json }: Options): Promise<void> {
  const { vms } = await askHost({ socketPath: socket, request: { version: 1, op: 'list' } });
  if (json === true) return printJson('list', { vms });
  if (vms.length === 0) process.stdout.write('no VMs here\n');
  for (const { name, runState, vmmPid, vcpuCount, memoryBytes } of vms) {
    process.stdout.write(`${name}  ${runState}  ${vcpuCount} vCPU  ${formatBytes(memoryBytes)}`
      + `  pid ${vmmPid ?? '-'}\n`);
  }
}

async function status({ socket, json }: Options): Promise<void> {
  const answer = await askHost({ socketPath: socket, request: { version: 1, op: 'status' } });
  if (json === true) return printJson('status', answer.status);
  const { host, pid, startedAtMs, checks, openMigrations, finishing } = answer.status;
  process.stdout.write(
    `runner of ${host}, pid ${pid}, since ${new Date(startedAtMs).toISOString()}\n`);
  for (const [check, result] of Object.entries(checks)) {
    process.stdout.write(`  ${check}: ${result}\n`);
  }
  if (finishing) process.stdout.write('  refuses new migrations, exits after the open ones\n');
  for (const migration of openMigrations) process.stdout.write(`  open: ${migration}\n`);
  for (const { host: other, isUp, room } of answer.status.heardHosts) {
    const news = room === null ? '' : `; ${(room.ageMs / 1_000).toFixed(1)} s ago it had ${
      formatBytes(room.memoryFreeBytes as Bytes)} memory free`;
    process.stdout.write(`  ${other}: ${isUp ? 'up' : 'not responding'}${news}\n`);
  }
}

async function finish({ socket, json }: Options): Promise<void> {
  const { host, pid } = await finishRunner(socket, (line) => process.stderr.write(`${line}\n`));
  if (json === true) return printJson('finish', { host, pid });
  process.stdout.write(`the runner of ${host}, pid ${pid}, has exited; its VMs keep running\n`);
}

/** Lists or deletes the baselines of one VM, or of all. */
async function baselines(
  vm: string | undefined, { socket, json, clear }: Options & { clear?: boolean },
): Promise<void> {
  const one = vm === undefined ? null : checkedVm(vm);
  if (clear === true) {
    const { freedBytes } = await askHost(
      { socketPath: socket, request: { version: 1, op: 'clear-baselines', vm: one } });
    if (json === true) return printJson('baselines', { freedBytes });
    process.stdout.write(`${formatBytes(freedBytes)} freed\n`);
    return;
  }
  const { baselines: all } = await askHost(
    { socketPath: socket, request: { version: 1, op: 'baselines' } });
  const kept = all.filter((baseline) => one === null || baseline.vm === one);
  if (json === true) return printJson('baselines', { baselines: kept });
  if (kept.length === 0) process.stdout.write('no baselines\n');
  for (const { vm: name, memoryBytes, diskBytes, keptAtMs } of kept) {
    process.stdout.write(`${name}  memory ${formatBytes(memoryBytes)}`
      + `  disks ${formatBytes(diskBytes)}  since ${new Date(keptAtMs).toISOString()}\n`);
  }
}

async function unlock(folder: string, { socket, json }: Options): Promise<void> {
  const name = basename(folder);
  if (!unclaimedName.test(name)) {
    throw new CodedError('input/invalid', `${JSON.stringify(name.slice(0, 80))}: name a folder in `
      + 'vms/.unclaimed, such as web.1767225600000');
  }
  const { keyPath } =
    await askHost({ socketPath: socket, request: { version: 1, op: 'unlock', name } });
  if (json === true) return printJson('unlock', { keyPath });
  process.stdout.write(`the key is in ${keyPath}; empty that folder when you are done\n`);
}

function readGraceMs(grace: string): number {
  const graceMs = Math.round(Number(grace) * 1_000);
  if (Number.isFinite(graceMs) && graceMs >= 0) return graceMs;
  throw new CodedError('input/invalid', `--grace ${grace}: write seconds, 0 or more`);
}

async function shutdown({ socket, json, grace }: Options & { grace: string }): Promise<void> {
  const { vms } = await askHost(
    { socketPath: socket, request: { version: 1, op: 'shutdown', graceMs: readGraceMs(grace) } });
  const text = vms.map(({ vm, result }) => `${vm}: ${result}`);
  if (vms.some(({ result }) => result === 'failed')) {
    throw new CodedError('vmm/timeout', `${text.join(', ')}; see the runner's log`);
  }
  if (json === true) return printJson('shutdown', { vms });
  process.stdout.write(`${text.join('\n') || 'no running VMs'}\n`);
}

/** Needs no runner, because it also runs at boot. */
async function resume({ socket, json }: Options): Promise<void> {
  await rm(join(dirname(socket), shutdownFlagName), { force: true });
  if (json === true) return printJson('resume', {});
  process.stdout.write('the runner boots the VMs that a shutdown powered off\n');
}

async function stop(
  vm: string, { socket, json, grace }: Options & { grace: string },
): Promise<void> {
  const graceMs = readGraceMs(grace);
  const { runState } = await askHost(
    { socketPath: socket, request: { version: 1, op: 'stop', vm: checkedVm(vm), graceMs } });
  if (json === true) return printJson('stop', { vm, runState });
  process.stdout.write(`${vm}: ${runState}\n`);
}

async function invoke(
  name: string, { socket, json, input }: Options & { input: string },
): Promise<void> {
  const { result } = await askHost(
    { socketPath: socket, request: { version: 1, op: 'invoke', name, input } });
  if (json !== true) process.stdout.write(result.stdout);
  process.stderr.write(result.stderr);
  const failure = functionFailure(name, result);
  if (failure !== null) throw new CodedError(failure.code, failure.detail);
  if (json === true) printJson('invoke', { name, ...result });
}

async function profile({ socket, json, seconds }: Options & { seconds: string }): Promise<void> {
  const durationMs = Math.round(Number(seconds) * 1_000);
  if (!(durationMs >= 1 && durationMs <= profileMsMax)) {
    throw new CodedError('input/invalid',
      `--seconds ${seconds}: write a number above 0 and up to ${profileMsMax / 1_000}`);
  }
  const { profile: taken } =
    await askHost({ socketPath: socket, request: { version: 1, op: 'profile', durationMs } });
  if (json === true) return printJson('profile', taken);
  for (const { name, share } of taken.functions) {
    process.stdout.write(`${(100 * share).toFixed(1).padStart(5)} %  ${name}\n`);
  }
  process.stdout.write(`heap ${formatBytes(taken.heapUsedBytes)} of ${
    formatBytes(taken.heapLimitBytes)}, resident ${formatBytes(taken.residentBytes)}\n`
    + `the whole profile is in ${taken.path}\n`);
}

async function attach(vm: string, { socket }: Options): Promise<void> {
  const { stderr } = process;
  const stream = await openConsoleStream({ socketPath: socket, vm: checkedVm(vm) });
  stderr.write(`console of ${vm}; Ctrl-] leaves it\n`);
  const why = await attachConsole(stream, process);
  stderr.write(`\r\n${why === 'vm-ended' ? 'the console was closed by the host' : 'left'}\r\n`);
}

/** The command tree, for the reference. */
export function hostProgram(): Command {
  const program = new Command('novacron-host')
    .description('Inspects and stops VMs on this host. Works without Temporal.')
    .addOption(new Option('--socket <path>', 'local socket of the runner')
      .default(defaultSocket).env('NOVACRON_HOST_SOCKET'))
    .option('--json', 'last line on stdout is one JSON object');
  const options = (): Options => program.opts();
  program.command('list').description('list the VMs on this host').action(() => list(options()));
  program.command('status')
    .description('show the runner, its health checks, open migrations and gossip view')
    .action(() => status(options()));
  program.command('unlock').argument('<folder>', 'a folder in vms/.unclaimed')
    .description('get the key of an encrypted VM whose files were set aside')
    .action((folder: string) => unlock(folder, options()));
  program.command('finish')
    .description('stop the runner for an upgrade: refuse new migrations and wait for the '
      + 'open ones')
    .action(() => finish(options()));
  program.command('stop <vm>').description('shut a guest down, then kill its VMM')
    .option('--grace <seconds>', 'time for the guest to shut down', '60')
    .action((vm: string, own: { grace: string }) => stop(vm, { ...options(), ...own }));
  program.command('shutdown')
    .description('power all guests down; they boot again after a reboot or `resume`')
    .option('--grace <seconds>', 'time for a migration to end, and for a guest to shut down', '120')
    .action((own: { grace: string }) => shutdown({ ...options(), ...own }));
  program.command('resume').description('undo `shutdown` without a reboot')
    .action(() => resume(options()));
  program.command('baselines [vm]')
    .description('list the baselines kept of VMs that left, which shorten a return migration')
    .option('--clear', 'delete the baselines of this VM, or of all')
    .action((vm: string | undefined, own: { clear?: boolean }) =>
      baselines(vm, { ...options(), ...own }));
  program.command('invoke <function>').description('run a deployed WASM function once')
    .option('--input <text>', 'its standard input', '')
    .action((name: string, own: { input: string }) => invoke(name, { ...options(), ...own }));
  program.command('profile').description('show where the runner spends CPU time, and its heap')
    .option('--seconds <count>', 'how long to sample', '10')
    .action((own: { seconds: string }) => profile({ ...options(), ...own }));
  program.command('console <vm>').description('attach to a serial console; Ctrl-] detaches')
    .action((vm: string) => attach(vm, options()));
  return program;
}

function exitCodeOf(code: string): number {
  if (code === 'internal') return 1;
  if (code.startsWith('input/')) return 2;
  return code.endsWith('/unreachable') ? 6 : 3;
}

/** Runs the program and returns the exit code; prints errors as text or JSON. */
export async function runHostCommand(argv: readonly string[]): Promise<number> {
  const program = hostProgram().exitOverride();
  for (const command of program.commands) command.exitOverride();
  const json = argv.includes('--json');
  try {
    await program.parseAsync([...argv], { from: 'user' });
    return 0;
  } catch (error) {
    if (error instanceof CommanderError) {
      if (error.exitCode === 0) return 0;
      if (json) {
        const failure = failureReport('input/invalid', error.message.replace(/^error: /, ''));
        process.stdout.write(
          `${JSON.stringify({ version: 1, ok: false, exitCode: 2, failure })}\n`);
      }
      return 2;
    }
    const failure = readFailure(error)
      ?? failureReport('internal', error instanceof Error ? error.message : String(error));
    const exitCode = exitCodeOf(failure.code);
    if (json) {
      process.stdout.write(`${JSON.stringify({ version: 1, ok: false, exitCode, failure })}\n`);
    } else {
      process.stderr.write(`novacron-host: ${failure.message} (${failure.code})\n`
        + `  ${failure.detail}\n  what to do: ${failure.remedy}\n`);
    }
    return exitCode;
  }
}

if (import.meta.main) {
  process.exitCode = await runHostCommand(process.argv.slice(2));
}
