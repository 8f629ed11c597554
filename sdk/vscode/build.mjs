// Bundles the extension with this checkout's schemas, and packs it as build/novacron.vsix.
import { execFileSync } from 'node:child_process';
import { globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createVSIX } from '@vscode/vsce';
import { build } from 'esbuild';

process.chdir(import.meta.dirname);
rmSync('dist', { recursive: true, force: true });
execFileSync(process.execPath, ['../../cli/main.ts', 'schema', '--out', 'dist/schemas']);

const { metafile } = await build({
  entryPoints: ['src/extension.ts'], outfile: 'dist/extension.cjs', bundle: true, minify: true,
  keepNames: true, platform: 'node', target: 'node22', external: ['vscode'], metafile: true,
  // Its default build hides its `require` calls from a bundler.
  alias: { 'jsonc-parser': 'jsonc-parser/lib/esm/main.js' },
});

const packages = new Set(Object.keys(metafile.inputs)
  .flatMap((file) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []));
const licences = ['../..', ...packages].flatMap((folder) => {
  const { name, version, license } = JSON.parse(readFileSync(`${folder}/package.json`, 'utf8'));
  const files = globSync(`${folder}/{LICEN,Licen,licen,THIRD,third}*`);
  return [`${name} ${version} (${license})`, ...files.map((file) => readFileSync(file, 'utf8'))];
});
writeFileSync('dist/LICENSES.txt', licences.join('\n\n'));

mkdirSync('../../build', { recursive: true });
await createVSIX({
  packagePath: '../../build/novacron.vsix', dependencies: false, allowMissingRepository: true,
  skipLicense: true,
});
