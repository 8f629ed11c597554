/** Starts `novacron-function` (native/function), one process for each compilation or run. */
import { execFile } from 'node:child_process';
import type { ExecFileException } from 'node:child_process';
import { existsSync } from 'node:fs';
import { CodedError } from '../../../contracts/failures.ts';
import { functionLimits, functionResult } from '../../../contracts/functions/function.ts';
import type {
  FunctionDefinition, FunctionResult,
} from '../../../contracts/functions/function.ts';
import { mib } from '../../../contracts/units.ts';
import { nativeProgram } from '../../../lib/installation.ts';

const program = nativeProgram('function');
/**
 * An empty network keeps a module that breaks out of wasmtime from Temporal. A firewall rule would
 * not do, because other services share the user `nobody`. Only root can create the namespace.
 */
const isolation = process.getuid?.() === 0 ? ['--net'] : [];
const compileTimeoutMs = 600_000;
const codeBytesMax = 512 * mib;

type Exit = { readonly stdout: Buffer } | { readonly problem: string };

const execute = (args: readonly string[], stdin: Buffer | string, timeoutMs: number) =>
  new Promise<Exit>((resolve, reject) => {
    if (!existsSync(program)) {
      throw new CodedError('host/program-missing',
        `${program}; in a checkout, \`npm run setup\` builds it`);
    }
    const onExit = (error: ExecFileException | null, stdout: Buffer, stderr: Buffer): void => {
      if (error === null) resolve({ stdout });
      else if (error.code === 'ENOENT') {
        reject(new CodedError('host/program-missing', 'unshare: install util-linux'));
      } else if (error.killed) resolve({ problem: `it did not end within ${timeoutMs} ms` });
      else resolve({ problem: stderr.toString().trim().slice(0, 500) || error.message });
    };
    execFile('unshare', [...isolation, '--', program, ...args], {
      env: {}, encoding: 'buffer', maxBuffer: codeBytesMax, timeout: timeoutMs,
      killSignal: 'SIGKILL',
    }, onExit).stdin?.on('error', () => undefined).end(stdin);
  });

/** Returns a module's native code. Failure: function/refused. */
export async function compileModule(name: string, module: Buffer): Promise<Buffer> {
  const exit = await execute(['compile'], module, compileTimeoutMs);
  if ('problem' in exit) throw new CodedError('function/refused', `${name}: ${exit.problem}`);
  return exit.stdout;
}

/** Runs compiled code within the definition's limits. */
export async function runCode(
  codePath: string, { env, ...definition }: FunctionDefinition, input: string,
): Promise<FunctionResult> {
  const startedMs = performance.now();
  const exit = await execute(['run', codePath], JSON.stringify({
    ...definition, input, outputBytesMax: functionLimits.textBytesMax,
    env: Object.fromEntries(env.map((entry) => entry.split(/=(.*)/s, 2))),
  }), definition.timeoutMs);
  const ended: object = 'problem' in exit
    ? { ...exit, exitCode: null, stdout: '', stderr: '', fuelUsed: null }
    : JSON.parse(exit.stdout.toString()) as object;
  return functionResult.parse({ ...ended, durationMs: performance.now() - startedMs });
}
