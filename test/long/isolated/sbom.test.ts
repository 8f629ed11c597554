/** The SBOM of a real tree and image, judged by other projects' tools, and the guide's commands for signatures. */
import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { writeChecksums } from '../../../infra/package/checksums.ts';
import { buildImage } from '../../../infra/package/image.ts';
import { purlOf, type Component } from '../../../infra/package/sbom/component.ts';
import { stageSbom } from '../../../infra/package/sbom/sbom.ts';
import { stageCheckoutTree } from '../../../lab/machines/installation.ts';
import { installationRoot } from '../../../lib/installation.ts';
import { tool } from '../../support/integration-tools.ts';

const folder = mkdtempSync(join(tmpdir(), 'novacron-sbom-'));
let tree: string;
let components: Component[];
const run = (program: string, ...args: string[]) => execFileSync(program, args,
  { cwd: folder, encoding: 'utf8', maxBuffer: 1 << 28, env: { ...process.env, SYFT_CHECK_FOR_APP_UPDATE: 'false' } });
const syft = (...args: string[]) => run(tool('syft'), '--quiet', '--output', 'purls', ...args).trim().split('\n');
/** Syft writes the end of a long module path as a subpath. */
const plain = (purl: string) => decodeURIComponent(purl).replace(/(@[^@#]*)#(.*)/, '/$2$1').toLowerCase();
const schemaProblem = (path: string) => run(tool('jsonschema', 'python'), '-c', `import sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
print(JsonStrictValidator(SchemaVersion.V1_6).validate_str(open(sys.argv[1]).read()))`, path).trim();

beforeAll(() => {
  tree = stageCheckoutTree(folder);
  components = stageSbom(tree);
  console.info([...Map.groupBy(components, ({ ecosystem }) => ecosystem)].map(([name, all]) => `${name}: ${all.length}`).join(', '));
});
afterAll(() => rmSync(folder, { recursive: true }));

it('is valid, and a scanner reads every entry', () => {
  expect(schemaProblem('tree/sbom.cdx.json')).toBe('None');
  expect(syft('convert', 'tree/sbom.cdx.json').sort()).toEqual(components.map(purlOf).sort());
});

it('lists the npm packages and Go modules that a scan of the files finds', () => {
  const found = syft('scan', `dir:${tree}`, '--override-default-catalogers', 'javascript-package-cataloger,go-module-binary-cataloger');
  const listed = components.filter(({ ecosystem, places }) => ecosystem !== 'generic' && places.some((place) => /^(node_modules|temporal)\//.test(place)));
  expect(new Set(listed.map(purlOf).map(plain))).toEqual(new Set(found.filter((purl) => /@/.test(purl) && !purl.startsWith('pkg:npm/novacron@')).map(plain)));
});

it('lists each crate whose source the programs name, and what is only in a bundle, but no tool', () => {
  const named = new Set(run('grep', '-rahoP', String.raw`registry/src/[^/]+/\K[\w.+-]+(?=/)`, 'tree/native').trim().split('\n'));
  expect(named.size).toBeGreaterThan(50);
  expect([...named].filter((crate) => !components.some(({ name, version }) => crate === `${name}-${version}`))).toEqual([]);
  const placesOf = (name: string) => components.find((one) => one.name === name)?.places;
  expect(['preact', 'zod', 'vitest', 'serde_derive', 'cc'].map(placesOf))
    .toEqual([['build/web'], ['build/web', 'build/workflows.js', 'cli/main.js', 'node_modules/zod'], undefined, undefined, undefined]);
  const lines = new Set(readFileSync(join(tree, 'THIRD-PARTY-LICENSES.txt'), 'utf8').split('\n'));
  expect(components.filter((one) => one.licence !== null && !lines.has(`${one.ecosystem} ${one.name} ${one.version}`))).toEqual([]);
});

it("gives the image its C libraries, and not Temporal's modules", () => {
  const image = buildImage({ tree, output: folder, components });
  const [{ Layers: [layer] }] = JSON.parse(run('tar', '-xOf', image, 'manifest.json'));
  run('sh', '-c', `tar -xOf ${image} ${layer} | tar -xzO ./opt/novacron/sbom.cdx.json >image.cdx.json`);
  expect(schemaProblem('image.cdx.json')).toBe('None');
  const purls = syft('convert', 'image.cdx.json').join('\n');
  expect(purls).toMatch(/^pkg:deb\/\w+\/libc6@.*upstream=glibc$/m);
  expect(purls).not.toContain('pkg:golang');
});

it("passes the guide's checks only with the right key, list and package", () => {
  const [, commands] = /```sh\n([^`]+)/.exec(readFileSync(join(installationRoot, 'docs/operations/verify-packages.md'), 'utf8'))!;
  const verify = () => spawnSync('sh', ['-ec', commands!], { cwd: folder, encoding: 'utf8' });
  const deb = join(folder, 'a.deb');
  writeFileSync(deb, 'package');
  for (const key of ['release', 'other']) run('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', key);
  writeChecksums(folder, [deb], join(folder, 'other'));
  expect(verify().status).toBe(255);
  writeChecksums(folder, [deb], join(folder, 'release'));
  expect(verify()).toMatchObject({ status: 0, stdout: expect.stringMatching(/^Good "novacron-release" signature for novacron.*\na.deb: OK/) });
  appendFileSync(deb, '!');
  expect(verify().status).toBe(1);
  run('sh', '-c', 'sha256sum a.deb >SHA256SUMS');
  expect(verify().status).toBe(255);
  writeChecksums(folder, [deb], undefined);
  expect(existsSync(join(folder, 'SHA256SUMS.sig'))).toBe(false);
});
