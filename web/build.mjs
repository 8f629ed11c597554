// Bundles the web page into build/web, which the API serves: `node web/build.mjs`.
import { globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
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

/** Includes those of the libraries that the package bundles, up to two folders down. */
function licencesOf(folder) {
  const [cwd, name] = [join(import.meta.dirname, folder), folder.split('node_modules/').at(-1)];
  const files = globSync('{,*/,*/*/}*', { cwd, exclude: ['node_modules'] })
    .filter((file) => /(^|\/)(licen[cs]e|copying|notice)([.-][^/]*)?$/i.test(file)).sort();
  if (files.length === 0) throw new Error(`the page bundles ${name}, which has no licence file`);
  return files.map((file) => `${name}/${file}\n\n${readFileSync(join(cwd, file), 'utf8')}`);
}

const packages = new Set(Object.keys(metafile.inputs)
  .flatMap((input) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(input)?.[0] ?? []));
writeFileSync(`${outdir}/licenses.txt`, [...packages].sort().flatMap(licencesOf).join('\n'));
