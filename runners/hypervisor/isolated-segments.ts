/**
 * The networks of drills. Each segment is a bridge in a network namespace of its own, so a copy
 * reaches neither production nor the host, whatever the host routes or answers. An idle process
 * holds the namespace: unlike a mount, it survives the restart of a sandboxed runner.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { isIsolatedSegment } from '../../contracts/recovery/restore.ts';
import { signalProcess } from '../../lib/signal.ts';
import { readChecked, writeDurably } from './durable-file.ts';
import { processStartTime } from './guard-process.ts';
import { runProgram } from './run-program.ts';
import { listVmDirectories, readSpec, vmPaths } from './vm-directory.ts';

export const isolatedBridge = 'br0';
/** Without the line that follows its record it exits, so a crash leaves no unrecorded holder. */
const holderScript = `ip link add ${isolatedBridge} up type bridge; ip link set lo up; echo ready; `
  + 'read -r _; exec sleep infinity';
const recordSuffix = '.netns';
const recordShape = z.strictObject({ pid: z.int().min(2), startTime: z.int() });
const programOptions = { failure: 'vm/start-failed', timeoutMs: 10_000 } as const;
const enter = (pid: number): string[] => ['nsenter', `--net=/proc/${pid}/ns/net`, '--'];

export class IsolatedSegments {
  readonly #vmsDirectory: string;
  #turn: Promise<unknown> = Promise.resolve();

  constructor(vmsDirectory: string) {
    this.#vmsDirectory = vmsDirectory;
  }

  /** Moves a tap that its VMM has opened into the segment, which is created on first use. */
  attach(segment: string, tap: string): Promise<void> {
    return this.#inTurn(async () => {
      const pid = await this.#holder(segment) ?? await this.#create(segment);
      const ip = (...args: string[]) => runProgram([...enter(pid), 'ip', ...args], programOptions);
      // The tap of an earlier VMM may still be there.
      await ip('link', 'del', 'dev', tap).catch(() => undefined);
      await runProgram(['ip', 'link', 'set', 'dev', tap, 'netns', String(pid)], programOptions);
      await ip('link', 'set', 'dev', tap, 'master', isolatedBridge, 'up');
    });
  }

  /** The words before a command that is to run inside the segment. */
  async commandPrefix(segment: string): Promise<readonly string[]> {
    const pid = await this.#holder(segment);
    if (pid === null) throw new CodedError('preflight/segment', `${segment} does not exist`);
    return enter(pid);
  }

  /** Ends the segments that no VM on this host uses, with their bridges and taps. */
  prune(): Promise<void> {
    return this.#inTurn(async () => {
      const segments = (await readdir(this.#vmsDirectory))
        .filter((name) => name.endsWith(recordSuffix))
        .map((name) => name.slice(0, -recordSuffix.length)).filter(isIsolatedSegment);
      if (segments.length === 0) return;
      const specs = await Promise.all((await listVmDirectories(this.#vmsDirectory))
        .map((vm) => readSpec(vmPaths(this.#vmsDirectory, vm)).catch(() => null)));
      const used = specs.flatMap((spec) => spec?.nics.map(({ segment }) => segment) ?? []);
      for (const segment of segments.filter((one) => !used.includes(one))) {
        const pid = await this.#holder(segment);
        if (pid !== null) signalProcess(pid, 'SIGKILL');
        await rm(this.#recordPath(segment), { force: true });
      }
    });
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.#turn.then(work, work);
    this.#turn = done;
    return done;
  }

  #recordPath(segment: string): string {
    return join(this.#vmsDirectory, segment + recordSuffix);
  }

  async #holder(segment: string): Promise<number | null> {
    const known = await readChecked(this.#recordPath(segment), recordShape);
    return known !== null && await processStartTime(known.pid) === known.startTime
      ? known.pid : null;
  }

  async #create(segment: string): Promise<number> {
    const holder = spawn('unshare', ['--net', 'sh', '-ec', holderScript],
      { detached: true, cwd: '/' });
    let said = '';
    holder.stderr.on('data', (chunk: Buffer) => { said += chunk.toString(); });
    holder.stdin.on('error', () => undefined);
    try {
      await Promise.race([once(holder.stdout, 'data'), once(holder, 'close')]);
      const { pid = 0, exitCode, signalCode } = holder;
      if (exitCode !== null || signalCode !== null) {
        throw new CodedError('vm/start-failed', `no network namespace for ${segment}: `
          + `${said.trim()}; the runner's unit needs RestrictNamespaces=net`);
      }
      await writeDurably(this.#recordPath(segment),
        JSON.stringify({ pid, startTime: await processStartTime(pid) }));
      holder.stdin.write('\n');
      return pid;
    } finally {
      holder.stdin.end();
      holder.stdout.destroy();
      holder.stderr.destroy();
      holder.unref();
    }
  }
}
