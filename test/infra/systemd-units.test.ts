/**
 * The units of infra/host, read by systemd itself: nothing that it does not know, and programs that
 * exist. They are not started here; that takes a machine whose init is systemd.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { unitEnvironment } from '../../lab/unit-environment.ts';
import { unitText } from '../../infra/cluster/services.ts';
import { installationRoot } from '../../lib/installation.ts';
import { describeWith } from '../support/lab-needs.ts';

const folder = join(installationRoot, 'infra/host');
const units = readdirSync(folder).filter((name) => name.endsWith('.service'));
/** Where the units expect the project, and its node there. */
const installed = '/opt/novacron/';
const lacking = spawnSync('systemd-analyze', ['--version']).status === 0 ? [] : ['systemd-analyze'];

/** What systemd says about a unit; '' when it likes it. Its programs are stood in for. */
function complaints(directory: string, name: string, text: string): string {
  const path = join(directory, name);
  writeFileSync(path, text.replaceAll(/^(Exec\w+=)\S+/gm, '$1/bin/true'));
  const { status, stdout, stderr } = spawnSync(
    'systemd-analyze', ['verify', '--man=no', path], { encoding: 'utf8', timeout: 60_000 });
  return `${stdout}${stderr}${status === 0 ? '' : `exit ${status}`}`;
}

test('each unit starts a program of this project', () => {
  expect(units.length).toBeGreaterThan(2);
  for (const name of units.filter((one) => one !== 'novacron-bridge.service')) {
    const [program = '', main = '', ...rest] =
      /^ExecStart=(?:\S+setpriv \S+ )?(.*)$/m.exec(readFileSync(join(folder, name), 'utf8'))?.[1]?.split(' ') ?? [];
    const native = program.replace(`${installed}native/target/release/novacron-`, '');
    const source = native === program ? main.replace(installed, '') : `native/${native}/Cargo.toml`;
    if (native === program) expect(program).toBe(`${installed}node_modules/.bin/node`);
    expect([name, existsSync(join(installationRoot, source))]).toEqual([name, true]);
    // The cloud worker finds the configuration of its user, and a backup and the tmpfs that of the machine. A directory needs none.
    if (/^novacron-(cloud@|backup|memory|directory@)\./.test(name)) continue;
    expect(rest).toContain(name === 'novacron-guests.service' ? 'resume' : '--config');
  }
});

test('the units that `init` writes start this installation', () => {
  const commands = [...unitText('guests').matchAll(/^Exec\w+=(\S+) (\S+)/gm)];
  expect(commands).toHaveLength(2);
  for (const [, node = '', script = ''] of commands) {
    expect(spawnSync(node, [script, '--help'], { encoding: 'utf8' }).stdout).toContain('shutdown');
  }
});

test('a lab gives its runners the environment that they have as services', () => {
  for (const name of ['control', 'ledger', 'runner', 'api', 'temporal'] as const) {
    expect(unitEnvironment(name)).toMatchObject({
      MALLOC_ARENA_MAX: '2', NODE_OPTIONS: expect.stringMatching(/^--max-semi-space-size=\d+$/),
    });
  }
});

describeWith('systemd-analyze verify', lacking, () => {
  const directory = mkdtempSync(join(tmpdir(), 'novacron-units-'));
  afterAll(() => rmSync(directory, { recursive: true, force: true }));

  test.each(units)('%s', (name) => {
    expect(complaints(directory, name, readFileSync(join(folder, name), 'utf8'))).toBe('');
  });

  test('a word that systemd does not know is found', () => {
    const text = readFileSync(join(folder, units[0] ?? ''), 'utf8');
    expect(complaints(directory, 'broken.service', text.replace('[Service]', '[Service]\nRestrat=no')))
      .toContain('Restrat');
  });
});
