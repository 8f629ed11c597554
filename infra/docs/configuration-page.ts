/** Generates docs/reference/configuration.md from the schemas that the processes load. */
import { pathToFileURL } from 'node:url';
import type { z } from 'zod';
import { installationRoot, scriptPath } from '../../lib/installation.ts';
import { markdownTable } from '../../lib/table.ts';
import { importDescribed } from './described-import.ts';
import { schemaKeys } from './schema-keys.ts';
import type { SchemaKey } from './schema-keys.ts';

/** Section title, usual file name, module and export. */
const files = [
  ['Host runner', 'host.json', 'runners/config.ts', 'hostConfig'],
  ['Control worker', 'control.json', 'runners/config.ts', 'controlConfig'],
  ['API server', 'api.json', 'runners/api/config.ts', 'apiConfig'],
  ['Kubernetes controller', 'config.json', 'runners/kubernetes/config.ts', 'controllerConfig'],
  ['Ledger', 'ledger.json', 'runners/config.ts', 'ledgerConfig'],
  ['Site replica', 'site.json', 'runners/config.ts', 'siteConfig'],
  ['Volume server', 'volume.json', 'runners/config.ts', 'volumeGateConfig'],
  ['Embedded Temporal', 'temporal.json', 'infra/temporal/embedded-config.ts', 'embeddedConfig'],
  ['Database', 'database.json', 'infra/cluster/database/config.ts', 'databaseConfig'],
  ['Temporal TLS proxy', 'temporal-front.json', 'infra/temporal/front-config.ts', 'frontConfig'],
  ['Authority', 'authority.json', 'infra/cluster/service-config.ts', 'authorityConfig'],
  ['Certificate renewal', 'renewal.json', 'infra/cluster/service-config.ts', 'renewalConfig'],
  ['Cluster backup', 'backup.json', 'infra/cluster/backup/settings.ts', 'backupConfig'],
  ['Command line', 'config.json', 'client/operator-config.ts', 'operatorConfig'],
] as const;

const preface = [
  'A process reads the file named by `--config` or `NOVACRON_CONFIG`; the systemd units use',
  '`/etc/novacron`. The command line also looks for `~/.config/novacron/config.json`,',
  'the file of `novacron login`, `/etc/novacron/operator.json` and a running demo, in that order.',
  '',
  'Files are YAML or JSON, [written like VM specs](vm-spec.md#file-format). Relative paths start',
  'from the file\'s folder (for the TLS proxy, from the working directory).',
  'Unknown keys are refused. A nested key is required only if its parent is given. Sizes and',
  'durations may be written with a unit, such as `"64GiB"` or `"12s"`. For examples, see',
  '[production](../operations/production.md).',
];

function defaultOf({ required, defaultValue }: SchemaKey): string {
  if (required) return 'required';
  if (defaultValue === undefined) return '';
  return `\`${JSON.stringify(defaultValue).replaceAll(installationRoot, 'INSTALLATION/')}\``;
}

const rowOf = (row: SchemaKey): string[] =>
  [`\`${row.key}\``, row.type, defaultOf(row), row.description];

/** The page without its notice, and one problem for each key that has no description. */
export async function configurationPage(): Promise<{ text: string; problems: string[] }> {
  const lines = ['# Configuration', '', ...preface, ''];
  const problems: string[] = [];
  const described = new Map<string, string>();
  for (const [title, file, source, name] of files) {
    const exported = await importDescribed(pathToFileURL(scriptPath(source)));
    const keys = schemaKeys(exported[name] as z.ZodType).map((row) => {
      // A key without a comment means the same as in an earlier file, or is explained by its map.
      const description =
        row.description || (described.get(row.key.replace(/\.\*\..*/, '')) ?? '');
      // Later sentences describe details of one schema, so only the first is reused.
      if (!described.has(row.key)) described.set(row.key, description.replace(/\. .*/, '.'));
      return { ...row, description };
    });
    problems.push(...keys.filter(({ description }) => description === '')
      .map(({ key }) => `${source}: the key ${key} of ${name} needs a doc comment`));
    lines.push(`## ${title}`, '', `File: \`${file}\`.`, '',
      ...markdownTable(['Key', 'Type', 'Default', 'Description'], keys.map(rowOf)), '');
  }
  return { text: lines.join('\n'), problems };
}
