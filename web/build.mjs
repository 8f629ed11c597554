// Bundles the web page into build/web, which the API serves: `node web/build.mjs`.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const outdir = fileURLToPath(new URL('../build/web', import.meta.url));
rmSync(outdir, { recursive: true, force: true });
await build({
  absWorkingDir: import.meta.dirname, outdir,
  entryPoints: ['index.html', 'icon.svg', 'style.css', 'main.tsx'],
  loader: { '.html': 'copy', '.svg': 'copy' },
  bundle: true, splitting: true, format: 'esm', minify: true, logLevel: 'warning',
});
const bundled = ['preact', '@xterm/xterm', '@xterm/addon-fit', 'yaml'];
writeFileSync(`${outdir}/licenses.txt`, bundled.map((name) => `${name}\n\n${
  readFileSync(new URL(`../node_modules/${name}/LICENSE`, import.meta.url))}`).join('\n'));
