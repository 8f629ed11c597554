/** Builds the SDKs of an unpacked release 0.2.0, with the generators that the set-up has installed. */
import { cpSync, existsSync, renameSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { cacheDirectory, installationRoot } from '../../lib/installation.ts';
import { succeed, tool } from './integration-tools.ts';

const builders = {
  async typescript(cwd: string): Promise<string[]> {
    symlinkSync(join(installationRoot, 'sdk/typescript/node_modules'), join(cwd, 'node_modules'));
    await succeed(['npm', 'run', 'build'], { cwd });
    return [process.execPath, join(cwd, 'examples/migrate.ts')];
  },
  async python(cwd: string): Promise<string[]> {
    const generator = 'openapi-python-client';
    await succeed([tool(generator), 'generate', '--path', '../openapi.json', '--meta', 'none', '--output-path', '../novacron'],
      { cwd, env: { PATH: tool(generator, '') } });
    cpSync(join(cwd, '../novacron'), join(cwd, 'novacron'), { recursive: true, force: false });
    return ['env', `PYTHONPATH=${cwd}`, tool(generator, 'python'), join(cwd, 'examples/migrate.py')];
  },
  async go(cwd: string): Promise<string[]> {
    await succeed([tool('oapi-codegen'), '-config', 'oapi-codegen.yaml', '../openapi.json'], { cwd });
    // With the set-up's flags, Go reuses what that has compiled.
    await succeed(['go', 'build', '-trimpath', '-gcflags=all=-dwarf=false', './examples/migrate'], { cwd });
    return [join(cwd, 'migrate')];
  },
  async rust(cwd: string): Promise<string[]> {
    // It shares the compiled dependencies of the current SDK, whose example it must not replace.
    const target = join(cacheDirectory, 'sdk/rust');
    renameSync(join(cwd, 'examples/migrate.rs'), join(cwd, 'examples/released.rs'));
    await succeed(['cargo', 'build', '--frozen', '--examples', '--target-dir', target], { cwd });
    return [join(target, 'debug/examples/released')];
  },
};

/** Returns the command of its example, which takes a VM and the host to migrate it to. */
export async function buildReleasedSdk(release: string, language: keyof typeof builders): Promise<string[]> {
  const cwd = join(release, 'sdk');
  if (!existsSync(join(cwd, 'openapi.json'))) await succeed([process.execPath, 'document.ts'], { cwd });
  return builders[language](join(cwd, language));
}
