/** The SDKs and the chart carry the product's version; the chart's is also its image tag. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { installationRoot, version } from '../../lib/installation.ts';

it.each([
  ['sdk/vscode/package.json', `"version": "${version}"`],
  ['sdk/typescript/package.json', `"version": "${version}"`],
  ['sdk/python/pyproject.toml', `\nversion = "${version}"`],
  ['sdk/rust/Cargo.toml', `\nversion = "${version}"`],
  ['infra/helm/novacron/Chart.yaml', `\nversion: ${version}\nappVersion: ${version}\n`],
])('%s has the version of package.json', (file, text) => {
  expect(readFileSync(join(installationRoot, file), 'utf8')).toContain(text);
});
