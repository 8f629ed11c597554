/** A domain of this machine's libvirt, driven by `virsh`. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { CodedError } from '../../contracts/failures.ts';
import type { Part } from './readers/part.ts';
import { parseXml } from './readers/xml.ts';

export interface DomainState {
  /** Such as `running`, `paused` or `shut off`. */
  readonly state: string;
  readonly isPersistent: boolean;
  readonly hasAutostart: boolean;
  readonly hasSavedMemory: boolean;
}

interface Control {
  readonly signal?: AbortSignal;
  readonly onOutput?: (output: string) => void;
}

const connection = ['--connect', 'qemu:///system'];

export class LibvirtDomain {
  readonly name: string;
  readonly #env = { ...process.env, LC_ALL: 'C' };

  constructor(name: string) {
    this.name = name;
  }

  /** Failure: input/invalid, with libvirt's message. */
  async virsh([command = '', ...words]: readonly string[], control: Control = {}): Promise<string> {
    const { signal, onOutput } = control;
    const running = promisify(execFile)('virsh',
      [...connection, command, `--domain=${this.name}`, ...words],
      { env: this.#env, signal, maxBuffer: 1 << 28 });
    running.child.stderr?.on('data', (output: string) => onOutput?.(output));
    const { stdout } = await running.catch((error: NodeJS.ErrnoException & { stderr?: string }) => {
      signal?.throwIfAborted();
      const said = error.stderr?.match(/(?<=error: ).*/g)?.join(': ') ?? error.message;
      throw new CodedError('input/invalid', error.code === 'ENOENT'
        ? "virsh is missing; run this on libvirt's host" : `virsh ${command}: ${said}`);
    });
    return stdout;
  }

  /** Parses the `Key: value` lines of a command. */
  async #facts(...words: string[]): Promise<Record<string, string | undefined>> {
    const lines = (await this.virsh(words)).matchAll(/^([\w -]+): +(.*)$/gm);
    return Object.fromEntries([...lines].map(([, key, value]) => [key, value]));
  }

  async state(): Promise<DomainState> {
    const facts = await this.#facts('dominfo');
    return {
      state: facts['State'] ?? 'unknown', isPersistent: facts['Persistent'] === 'yes',
      hasAutostart: facts['Autostart'] === 'enable',
      hasSavedMemory: facts['Managed save'] === 'yes',
    };
  }

  async diskBytes(disk: string): Promise<number> {
    return Number((await this.#facts('domblkinfo', disk))['Capacity']);
  }

  /** As it runs, or as it is defined for its next start. */
  async xml(which: 'live' | 'inactive'): Promise<Part> {
    return parseXml(await this.virsh(['dumpxml', ...which === 'live' ? [] : ['--inactive']]));
  }

  /** Records QEMU's events. The returned function ends that, and returns one line for each. */
  recordEvents(): () => Promise<string[]> {
    const child = spawn('virsh',
      [...connection, 'qemu-monitor-event', `--domain=${this.name}`, '--loop'],
      { env: this.#env, stdio: ['ignore', 'pipe', 'ignore'] });
    const ended = Promise.all([text(child.stdout), once(child, 'close')]).catch(() => ['']);
    return async () => {
      child.kill('SIGINT');
      return String((await ended)[0]).split('\n');
    };
  }
}
