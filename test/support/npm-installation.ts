/** The README's commands on machines that have NovaCron from npm, and neither Node nor a checkout. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { commands } from '../../infra/package/tree.ts';
import { runCommand } from '../../lab/command.ts';
import { FastTier } from '../../lab/machines/fast-tier.ts';
import { followReadme } from '../../lab/scenarios/machines/main.ts';
import { readmeCommands } from '../../lab/scenarios/machines/manual.ts';
import { readersMachines } from '../../lab/scenarios/machines/reader.ts';
import { testMsMax } from './machines-demo.ts';

/** An installation from git compiles everything. */
export const npmMsMax = 2 * 3_600_000;
export const treeInPrefix = 'lib/node_modules/novacron/dist';

export function scratchFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-npm-'));
  onTestFinished(() => rmSync(folder, { recursive: true }), testMsMax);
  return folder;
}

/** Runs npm in `folder`, without what `npm run` and the set-up have added to the environment. */
export async function npm(folder: string, ...args: string[]): Promise<void> {
  const added = /^(npm_(?!config_)|npm_config_\w*prefix$|INIT_CWD$|NODE_(ENV|COMPILE_CACHE)$|NOVACRON_)/;
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !added.test(name)));
  env['PATH'] = env['PATH']!.split(':').filter((one) => !/(node_modules\/\.|\.cache\/)bin$/.test(one)).join(':');
  const child = spawn('npm', [...args, `--cache=${join(folder, 'npm-cache')}`, '--no-update-notifier', '--no-audit'],
    { cwd: folder, env, stdio: ['ignore', 'inherit', 'inherit'], timeout: npmMsMax });
  expect(await once(child, 'exit'), `npm ${args.join(' ')}`).toEqual([0, null]);
}

/** Returns the prefix. npm runs on this machine, because a lab's machines reach no registry. */
export async function installGlobally(...args: string[]): Promise<string> {
  const folder = scratchFolder();
  const prefix = join(folder, 'prefix');
  await npm(folder, 'install', '-g', ...args, `--prefix=${prefix}`);
  return prefix;
}

/** Makes `prefix` the /usr/local of two machines, in place of the README's `apt install`. */
export async function expectReadmeToWork(prefix: string): Promise<void> {
  const tier = await FastTier.raise(readersMachines);
  onTestFinished(() => tier.lower(), testMsMax);
  await runCommand(['mv', prefix, join(tier.media, 'prefix')], { timeoutMs: testMsMax });
  await Promise.all(tier.machines.map((machine) => machine.run(`cp -a /media/prefix/. /usr/local
    cp /usr/local/${treeInPrefix}/infra/host/60-novacron.conf /etc/sysctl.d/`)));
  const h1 = tier.machine(1);
  for (const command of Object.keys(commands)) {
    expect((await h1.attempt(`${command} --help 2>&1`)).stdout).toMatch(new RegExp(`usage: ${command}`, 'i'));
  }

  const readme = readmeCommands().filter(({ text }) => !text.startsWith('apt install'));
  const result = await followReadme(tier, readme, 'debian', console.log);
  expect(result, JSON.stringify(result)).toMatchObject({ outcome: 'completed', loggedIn: true, drillPassed: true });

  expect(await h1.run(`cd /usr/local/lib; ../${treeInPrefix}/node_modules/.bin/node --input-type=module`, `
    import { connect } from 'novacron';
    const client = await connect();
    console.log(JSON.stringify(await client.vms.list()));
    await client.close();`)).toContain('"web"');
}
