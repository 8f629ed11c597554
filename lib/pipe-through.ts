/** Runs a program with a secret on its standard input, so that it reaches no command line. */
import { execFile } from 'node:child_process';

const timeoutMs = 30_000;

/** Returns its output. The error has the end of what it wrote to standard error. */
export const pipeThrough = (
  [program = '', ...args]: readonly string[], input: Uint8Array, env: NodeJS.ProcessEnv,
): Promise<Buffer> => new Promise((resolve, reject) => {
  const options = { encoding: 'buffer', timeout: timeoutMs, killSignal: 'SIGKILL', env } as const;
  const child = execFile(program, args, options, (error, stdout, stderr) => {
    if (error === null) return resolve(stdout);
    const how = error.killed === true ? `did not end in ${timeoutMs / 1_000} s`
      : error.code === 'ENOENT' ? 'is not installed' : `failed (${error.code ?? error.signal})`;
    const said = stderr.toString().replace(/\s+/g, ' ').trim().slice(-300);
    reject(new Error(`${program} ${how}${said === '' ? '' : `: ${said}`}`));
  });
  child.stdin?.on('error', () => undefined).end(input);
});
