/** The generated pages are what the sources say. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Command } from 'commander';
import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import type { z } from 'zod';
import { operatorConfig } from '../../client/operator-config.ts';
import { describeProgram } from '../../cli/program.ts';
import { cliPreface, failuresPage, programPage } from '../../cli/reference.ts';
import { exitCodeMeanings, exitCodeOfFailure, exitCodes } from '../../cli/exit-codes.ts';
import { failures, isFailureCode } from '../../contracts/failures.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import { renewalConfig } from '../../infra/cluster/service-config.ts';
import { frontConfig } from '../../infra/temporal/front-config.ts';
import {
  controlConfig, hostConfig, ledgerConfig, loadConfig, volumeGateConfig,
} from '../../runners/config.ts';

const generate = fileURLToPath(new URL('../../infra/docs/generate.mjs', import.meta.url));

describe('generated pages', () => {
  it('are up to date; else run node infra/docs/generate.mjs', () => {
    execFileSync(process.execPath, [generate, '--check'], { encoding: 'utf8' });
  }, 60_000);
  it('name every failure with who acts and the exit code', () => {
    const page = failuresPage();
    for (const code of Object.keys(failures)) expect(page).toContain(`| \`${code}\` |`);
  });
  it('name every operator command', () => {
    const page = programPage({ program: describeProgram(), source: '', preface: cliPreface });
    for (const command of ['host list', 'host show', 'host join', 'host cordon', 'host uncordon',
      'host evacuate', 'host drain', 'evacuation show', 'evacuation watch', 'evacuation pause',
      'evacuation resume', 'evacuation cancel', 'evacuation set', 'rebalance', 'vm list',
      'vm create',
      'vm show', 'vm console', 'vm start', 'vm stop', 'vm delete', 'migrate', 'migration list',
      'migration show', 'migration watch', 'migration pause', 'migration resume',
        'migration cancel',
      'migration set', 'owner', 'why', 'demo', 'doctor', 'cert rotate', 'cert revoke',
        'completion']) {
      expect(page).toMatch(new RegExp(`^#+ novacron ${command}$`, 'm'));
    }
  });
});

describe('guides', () => {
  const guide = (name: string): string =>
    readFileSync(new URL(`../../docs/${name}`, import.meta.url), 'utf8');
  it('show a VM spec that is accepted', () => {
    const [, sample = ''] = /```yaml\n([^`]*)```/.exec(guide('reference/vm-spec.md')) ?? [];
    expect(parseVmRequest(parse(sample), 'the guide')).toMatchObject({ name: 'web' });
  });
  const pages = ['operations', 'guides'].flatMap((folder) =>
    readdirSync(new URL(`../../docs/${folder}`, import.meta.url))
      .map((name) => guide(`${folder}/${name}`)));
  it('show configurations that the processes accept', () => {
    // A sample names its file after the language: ```json host.json
    const schemas: Record<string, z.ZodType<object>> = {
      'ledger.json': ledgerConfig, 'control.json': controlConfig, 'host.json': hostConfig,
      'config.json': operatorConfig, 'renewal.json': renewalConfig,
      'temporal-front.json': frontConfig, 'volume.json': volumeGateConfig,
    };
    const samples = pages.flatMap((page) => [...page.matchAll(/```json (\S+)\n([^`]*)```/g)]);
    expect(new Set(samples.map(([, name]) => name))).toEqual(new Set(Object.keys(schemas)));
    const dir = mkdtempSync(join(tmpdir(), 'novacron-guide-'));
    for (const [, name = '', text = ''] of samples) {
      const path = join(dir, name);
      writeFileSync(path, text);
      expect(loadConfig({ path, schema: schemas[name]! })).toMatchObject({ version: 1 });
    }
    rmSync(dir, { recursive: true });
  });
  it('show commands and options that exist', () => {
    const lines = pages.flatMap((page) => [...page.matchAll(/^novacron ([^#\n]+)/gm)]);
    expect(lines.length).toBeGreaterThan(40);
    const program = describeProgram();
    for (const [line, rest = ''] of lines) {
      const words = rest.split('|')[0]!.trim().split(/\s+/);
      let command: Command | undefined = program;
      while (command !== undefined && command.commands.length > 0) {
        const word = words.shift();
        if (word?.startsWith('--') === true) break;
        command = command.commands.find((one) => one.name() === word);
      }
      expect(command, line).toBeDefined();
      // These pass their arguments on to another program.
      if (command?.registeredArguments[0]?.name() === 'arguments') continue;
      const known = [...program.options, ...command?.options ?? []].map(({ long }) => long);
      expect(words.filter((word) => word.startsWith('--') && !known.includes(word)), line)
        .toEqual([]);
    }
  });
});

describe('exit codes', () => {
  it('give every failure a documented code that is not success', () => {
    for (const code of Object.keys(failures).filter(isFailureCode)) {
      const exit = exitCodeOfFailure(code);
      expect(exitCodeMeanings[exit]).toBeDefined();
      expect(exit).not.toBe(exitCodes.ok);
    }
  });
  it.each([['preflight/cpu', 3], ['migration/open', 3], ['vm/unknown', 3], ['ownership/refused', 3],
    ['input/invalid', 2], ['ownership/unreachable', 6], ['temporal/unreachable', 6], ['link/lost',
      6],
    ['link/refused', 7], ['certificate/revoked', 7], ['migration/cancelled', 5], ['disk/full', 4],
    ['migration/digest', 4], ['internal', 1]] as const)('%s is %d', (code, exit) => {
    expect(exitCodeOfFailure(code)).toBe(exit);
  });
});
