import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { scriptPath } from '../../lib/installation.ts';

const printImports = `import { registerHooks } from 'node:module';
  registerHooks({ resolve(name, context, next) {
    console.error(name, 'from', context.parentURL);
    return next(name, context);
  } });`;

// They slow every command, and the simulators' set-up does not compile the zstd binding.
it('loads neither Temporal\'s libraries nor zstd before a command needs them', async () => {
  const { stderr } = await promisify(execFile)(process.execPath,
    ['--import', `data:text/javascript,${encodeURIComponent(printImports)}`, scriptPath('cli/main.ts'), '--help'], { maxBuffer: 1 << 26 });
  const imports = stderr.split('\n');
  expect(imports).toContainEqual(expect.stringMatching(/^commander from/));
  expect(imports.filter((line) => /^(@temporalio|@grpc|zstd-napi)/.test(line))).toEqual([]);
}, 120_000);
