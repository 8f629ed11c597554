// Bundles the web page into build/web, which the API serves: `node web/build.mjs`.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const outdir = fileURLToPath(new URL('../build/web', import.meta.url));
rmSync(outdir, { recursive: true, force: true });
const { metafile } = await build({
  absWorkingDir: import.meta.dirname, outdir,
  entryPoints: ['index.html', 'icon.svg', 'style.css', 'main.tsx'],
  loader: { '.html': 'copy', '.svg': 'copy' },
  bundle: true, splitting: true, format: 'esm', minify: true, logLevel: 'warning', metafile: true,
});
// For the SBOM: minified code does not say where it is from.
writeFileSync(`${outdir}-inputs.txt`, Object.keys(metafile.inputs).join('\n'));
const licenses = [
  'preact/LICENSE', '@xterm/xterm/LICENSE', '@xterm/addon-fit/LICENSE', 'yaml/LICENSE',
  'uplot/LICENSE', 'zod/LICENSE',
  ...['LICENSE.txt', 'docs/LICENSE.MPL-2.0', 'docs/LICENSE.BSD-2-Clause', 'vendor/pako/LICENSE']
    .map((file) => `@novnc/novnc/${file}`),
];
writeFileSync(`${outdir}/licenses.txt`, licenses.map((file) => `${file}\n\n${
  readFileSync(new URL(`../node_modules/${file}`, import.meta.url))}`).join('\n'));
