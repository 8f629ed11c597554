/**
 * Maintenance hooks: programs that host.json names. A durable note makes a hook run at most once
 * for each request, although the activity is retried across restarts and reboots.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import { formatMillis } from '../../../contracts/units.ts';
import { secretFileMode } from '../../../lib/atomic-file.ts';
import { signalProcess } from '../../../lib/signal.ts';
import type { HostConfig } from '../../config.ts';
import { readChecked, writeDurably } from '../../hypervisor/durable-file.ts';

type Hook = HostConfig['hooks'][string];
export interface HookOptions extends Pick<HostConfig, 'name' | 'stateDir' | 'hooks'> {
  readonly livingVms: () => Promise<readonly string[]>;
  readonly bootId?: () => Promise<string>;
}

const noteShape = z.object({
  request: z.string(), bootId: z.string(), hasEnded: z.boolean(), failure: z.string().nullable(),
});
/** Node fires a timer of more than 24.8 days at once. */
const runMsMax = 24 * 86_400_000;
const kernelBootId = (): Promise<string> => readFile('/proc/sys/kernel/random/boot_id', 'utf8');

/** Returns why the hook failed, or null. Its output may hold secrets, so it stays on the host. */
async function execute(hook: Hook, logPath: string, timeoutMs: number): Promise<string | null> {
  const [program = '', ...args] = hook.command;
  const log = openSync(logPath, 'w', secretFileMode);
  const child = spawn(program, args, { detached: true, cwd: '/', stdio: ['ignore', log, log] });
  closeSync(log);
  const late = AbortSignal.timeout(timeoutMs);
  try {
    const [code, signal] = await once(child, 'exit', { signal: late }) as [number | null, string];
    // A shutdown may end the hook that asked for it.
    if (code === 0 || (hook.reboots && signal === 'SIGTERM')) return null;
    return `ended with ${code === null ? signal : `exit code ${code}`}`;
  } catch (error) {
    if (child.pid === undefined) return `did not start: ${(error as Error).message}`;
    signalProcess(-child.pid, 'SIGKILL');
    return `was killed after ${formatMillis(timeoutMs)}`;
  }
}

export class Hooks {
  readonly #options: HookOptions;
  /** The request whose hook this process is running. */
  #running: string | null = null;

  constructor(options: HookOptions) {
    this.#options = options;
  }

  find(name: string): Hook {
    const { hooks, name: host } = this.#options;
    const hook = Object.hasOwn(hooks, name) ? hooks[name] : undefined;
    if (hook !== undefined) return hook;
    throw new CodedError('rollout/refused', `${host} has no hook ${name} in host.json; it has ${
      Object.keys(hooks).join(', ') || 'none'}`);
  }

  /** Starts the hook, then fails with rollout/pending until it and its reboot are over. */
  async poll(name: string, request: string, timeoutMs: number): Promise<void> {
    const { name: host, stateDir, livingVms, bootId: readBootId = kernelBootId } = this.#options;
    const hook = this.find(name);
    const pending = new CodedError('rollout/pending', `${name} on ${host}`);
    if (this.#running !== null) throw pending;
    const [notePath, logPath] = [join(stateDir, 'hook.json'), join(stateDir, 'hook.log')];
    const failed = (why: string): CodedError =>
      new CodedError('rollout/host', `the hook ${name} on ${host} ${why}; see ${logPath} there`);
    this.#running = request;
    let ending: Promise<void> | null = null;
    try {
      const [note, bootId] = await Promise.all([readChecked(notePath, noteShape), readBootId()]);
      if (note?.request === request) {
        if (note.failure !== null) throw failed(note.failure);
        if (hook.reboots && note.bootId === bootId) throw pending;
        if (!hook.reboots && !note.hasEnded) throw failed('was interrupted');
        return;
      }
      const vms = (await livingVms()).join(', ');
      if (vms !== '') throw new CodedError('rollout/host', `${host} still runs ${vms}`);
      const save = (hasEnded: boolean, failure: string | null): Promise<void> =>
        writeDurably(notePath, JSON.stringify({ request, bootId, hasEnded, failure }));
      await save(false, null);
      // If the end cannot be saved, the next poll reports an interruption.
      ending = execute(hook, logPath, Math.min(timeoutMs, runMsMax)).catch(String)
        .then((failure) => save(true, failure)).catch(() => undefined);
      throw pending;
    } finally {
      if (ending === null) this.#running = null;
      else void ending.then(() => { this.#running = null; });
    }
  }
}
