/** This host's libvirt, driven by `virsh`. Domains are named by UUID, which a rename keeps. */
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import { takeOrdinaryPriority } from '../../cpu-priority.ts';
import { runProgram } from '../../hypervisor/run-program.ts';

/** libvirt itself gives up on a busy domain after 30 s. */
const commandMsMax = 45_000;
const outputBytesMax = 64 << 20;
const ownDirectories = /^\/(run|var\/run|etc\/libvirt|var\/lib\/libvirt)(\/|$)/;
/** Those of the monolithic and of the modular daemon. */
const sockets = ['/run/libvirt/libvirt-sock', '/run/libvirt/virtqemud-sock'];
const connectionLost =
  /failed to connect|Disconnected from|End of file while|socket is closed|Connection reset/i;

export interface DomainState {
  /** Such as `running`, `paused` or `shut off`. */
  readonly state: string;
  /** Such as `booted` or `migrated`. */
  readonly reason: string;
}

export interface ListedDomain {
  readonly uuid: string;
  readonly name: string;
}

export type Command = readonly string[];
interface Answer {
  readonly output: string;
  readonly errors: readonly string[];
}

/** Messages are matched in English. */
export const virshEnvironment = { LC_ALL: 'C.UTF-8', LANGUAGE: 'C' };

/** Several commands as one argument of `virsh`, which has quoting rules of its own. */
export const scriptOf = (commands: readonly Command[]): string => commands
  .map((words) => words.map((word) => `"${word.replace(/["\\]/g, '\\$&')}"`).join(' ')).join('; ');

export const errorsIn = (stderr: string): string[] => stderr.match(/(?<=^error: ).*/gm) ?? [];
export const refusalOf = (errors: readonly string[]): CodedError =>
  new CodedError('libvirt/refused', errors.join('; ').slice(0, 600));

/** Parses the output of `domstate --reason`. */
export function stateOf(text: string): DomainState {
  const [, state = 'unknown', reason = 'unknown'] = /^(.{1,100}) \((.{1,100})\)$/m.exec(text) ?? [];
  return { state, reason };
}

/** Whether libvirt has refused a command with such a message. */
export const isRefusal = (error: unknown, message: RegExp): boolean =>
  error instanceof CodedError && error.code === 'libvirt/refused' && message.test(error.detail);
export const unknownDomain = /failed to get domain|Domain not found/;

/** The runner's own files about domains. No release looks for its VMs there. */
export const domainsDirectory = (stateDir: string): string => join(stateDir, 'libvirt');
export const domainDirectory = (stateDir: string, vm: string): string =>
  join(domainsDirectory(stateDir), vm);

export class Libvirt {
  readonly #root: string;

  /** `root` is `libvirtRoot` of host.json. */
  constructor(root = '/') {
    this.#root = root;
  }

  /** Where this process finds a path that libvirt names. */
  path(path: string): string {
    return ownDirectories.test(path) ? join(this.#root, path) : path;
  }

  get #socket(): string | undefined {
    return sockets.map((socket) => this.path(socket)).find((socket) => existsSync(socket));
  }

  get isInstalled(): boolean {
    return this.#socket !== undefined;
  }

  get uri(): string {
    return this.#root === '/' ? 'qemu:///system'
      : `qemu+unix:///system?socket=${this.#socket ?? this.path(sockets[0]!)}`;
  }

  /** Fails only if libvirt or `virsh` is missing. `errors` has one message for each refusal. */
  #run(words: readonly string[]): Promise<Answer> {
    const { promise, resolve, reject } = Promise.withResolvers<Answer>();
    const { pid } = execFile('virsh', ['--quiet', '--connect', this.uri, ...words], {
      env: { ...process.env, ...virshEnvironment }, killSignal: 'SIGKILL',
      timeout: commandMsMax, maxBuffer: outputBytesMax,
    }, (error, output, stderr) => {
      const errors = errorsIn(stderr);
      if (error?.code === 'ENOENT') return reject(new CodedError('host/program-missing', 'virsh'));
      const isAnswered = error === null || (errors.length > 0 && !error.killed);
      if (isAnswered && !connectionLost.test(stderr)) return resolve({ output, errors });
      reject(new CodedError('libvirt/unreachable', errors.join(': ') || 'virsh got no answer'));
    });
    if (pid !== undefined) takeOrdinaryPriority(pid);
    return promise;
  }

  /** Returns stdout. Failures: libvirt/refused, libvirt/unreachable, host/program-missing. */
  async virsh(words: readonly string[]): Promise<string> {
    const { output, errors } = await this.#run(words);
    if (errors.length > 0) throw refusalOf(errors);
    return output;
  }

  /**
   * Runs all commands on one connection, also those after a refusal, and returns the output of
   * each. Fails like `virsh`, except for the refusals that `tolerated` matches.
   */
  async script(commands: readonly Command[], tolerated?: RegExp): Promise<string[]> {
    const separator = randomUUID();
    const { output, errors } = await this.#run(
      [scriptOf(commands.flatMap((command) => [command, ['echo', separator]]))]);
    // `virsh` puts a line of its own before some of libvirt's messages.
    const others = errors.filter((one) => !tolerated?.test(one) && !one.startsWith('Failed to '));
    if (others.length > 0 || (tolerated === undefined && errors.length > 0)) {
      throw refusalOf(errors);
    }
    return output.split(separator).slice(0, -1).map((part) => part.trim());
  }

  /** Whether the daemon is working on a request. False without `virt-admin` or its socket. */
  async isBusy(): Promise<boolean> {
    const socket = this.#socket?.replace(/-sock$/, '-admin-sock');
    if (socket === undefined) return false;
    const daemon = socket.endsWith('/virtqemud-admin-sock') ? 'virtqemud' : 'libvirtd';
    const text = await runProgram(
      ['virt-admin', '--connect', `${daemon}:///system?socket=${socket}`,
        'server-threadpool-info', daemon],
      { failure: 'libvirt/unreachable', environment: virshEnvironment, timeoutMs: 5_000 },
    ).catch(() => '');
    const count = (name: string): number => Number(new RegExp(`${name} *: (\\d+)`).exec(text)?.[1]);
    return count('nWorkers') > count('freeWorkers');
  }

  async domains(which: 'all' | 'active' = 'all'): Promise<ListedDomain[]> {
    const list = await this.virsh(
      ['list', '--uuid', '--name', ...which === 'all' ? ['--all'] : []]);
    return [...list.matchAll(/^([0-9a-f-]{36}) (.+)$/gm)]
      .map(([, uuid = '', name = '']) => ({ uuid, name: name.trimEnd() }));
  }

  /** Null if libvirt has no such domain. */
  async state(uuid: string): Promise<DomainState | null> {
    const text = await this.virsh(['domstate', uuid, '--reason']).catch((error: unknown) => {
      if (isRefusal(error, unknownDomain)) return null;
      throw error;
    });
    return text === null ? null : stateOf(text);
  }

  /** As it runs, or as it is defined for its next start. It includes console passwords. */
  xml(uuid: string, which: 'live' | 'inactive'): Promise<string> {
    return this.virsh(
      ['dumpxml', uuid, '--security-info', ...which === 'inactive' ? ['--inactive'] : []]);
  }
}
