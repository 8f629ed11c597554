/** The real linter with the project's configuration, on a small tree of good and bad imports. */
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';

const root = join(import.meta.dirname, '..');
const forbidden = {
  'contracts/up.ts': "import '../placement/x.ts';",
  'contracts/node.ts': "import 'fs';",
  'placement/temporal.ts': "import '@temporalio/workflow';",
  'lib/all.ts': "export * from '../placement/x.ts';",
  'client/lazy.ts': "await import('../runners/x.ts');",
  'client/type.ts': "export type X = import('../cli/x.ts').X;",
  'cloud-adapters/aws/sdk.ts': "import '@azure/identity';",
  'workflows/lib.ts': "export { x } from '../lib/x.ts';",
  'activities/client.ts': "import '@temporalio/client';",
  'runners/sdk.ts': "import '@aws-sdk/client-ec2';",
  'runners/native.ts': "import '../native/x.js';",
  'runners/double.ts': "import './testing/x.ts';",
  'cli/package.ts': "import '../infra/package/x.ts';",
  'web/value.tsx': "import '../client/x.ts';",
  'web/node.ts': "import 'node:fs';",
  'infra/bootstrap/package.mjs': "import 'zod';",
  'lab/support.ts': "import '../test/x.ts';",
  'unlisted/any.ts': "import '../lib/x.ts';",
};
const allowed = {
  'contracts/api/beside.ts': "import '../placement/x.ts';",
  'cloud-adapters/azure/sdk.ts': "import '@azure/identity';",
  'runners/data-plane/native.ts': "import '../../native/x.js';",
  'cli/cluster.ts': "import '../infra/cluster/x.ts';",
  'web/type.ts': "export type { X } from '../client/x.ts';",
  'contracts/any.test.ts': "import '../lab/x.ts';",
};
const cycle = {
  'lib/a.ts': "import type { B } from './b.ts'; export type A = B[];",
  'lib/b.ts': "import type { A } from './a.ts'; export type B = A[];",
};

it('refuses the imports that the architecture forbids, and a cycle of types', () => {
  const tree = mkdtempSync(join(tmpdir(), 'novacron-imports-'));
  onTestFinished(() => rmSync(tree, { recursive: true }));
  for (const path of ['.oxlintrc.json', 'docs/ARCHITECTURE.md', 'infra/lint/import-rules.mjs']) {
    cpSync(join(root, path), join(tree, path));
  }
  for (const [path, text] of Object.entries({ ...forbidden, ...allowed, ...cycle })) {
    mkdirSync(dirname(join(tree, path)), { recursive: true });
    writeFileSync(join(tree, path), text);
  }
  const { stdout, status } = spawnSync(
    process.execPath, [join(root, 'node_modules/.bin/oxlint'), '--format=json', '.'], { cwd: tree, encoding: 'utf8' });
  const { diagnostics } = JSON.parse(stdout) as { diagnostics: { code: string; filename: string }[] };
  expect(diagnostics.map(({ code, filename }) => `${filename} ${code}`).toSorted()).toEqual([
    ...Object.keys(forbidden).map((path) => `${path} novacron(import-rules)`),
    ...Object.keys(cycle).map((path) => `${path} import(no-cycle)`),
  ].toSorted());
  expect(status).toBe(1);
}, 60_000);
