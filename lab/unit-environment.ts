/** The environment that the units of infra/host give their runners: those of a lab get the same. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { installationRoot } from '../lib/installation.ts';

/** Variables of `novacron-NAME.service`; throws when there is no such unit. */
export function unitEnvironment(
  name: 'control' | 'ledger' | 'runner' | 'api' | 'temporal',
): Readonly<Record<string, string>> {
  const unit = readFileSync(join(installationRoot, `infra/host/novacron-${name}.service`), 'utf8');
  const words = [...unit.matchAll(/^Environment=(.*)$/gm)].flatMap(([, line = '']) =>
    line.split(' '));
  return Object.fromEntries(words.map((word) => {
    const [, variable = '', value = ''] = /^([^=]+)=(.*)$/.exec(word) ?? [];
    return [variable, value];
  }));
}
