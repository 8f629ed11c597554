/** A package's bill of materials, in CycloneDX 1.6. */
import { randomUUID } from 'node:crypto';
import { chmodSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { version } from '../../../lib/installation.ts';
import { cargoComponents } from './cargo.ts';
import { merged, purlOf, type Component } from './component.ts';
import { goComponents } from './go.ts';
import { checkLicences, licencesText } from './licences.ts';
import { npmComponents } from './npm.ts';

const entryOf = (one: Component): object => ({
  'bom-ref': purlOf(one), type: one.ecosystem === 'generic' ? 'application' : 'library',
  name: one.ecosystem === 'deb' ? basename(one.name) : one.name,
  version: one.version, purl: purlOf(one), cpe: one.cpe,
  ...one.licence !== null && { licenses: [{ expression: one.licence }] },
  evidence: { occurrences: one.places.map((location) => ({ location })) },
});

function writeForAll(path: string, text: string): void {
  writeFileSync(path, text);
  chmodSync(path, 0o644);
}

export function writeSbom(tree: string, components: readonly Component[]): void {
  const component = {
    'bom-ref': 'novacron', type: 'application', name: 'novacron', version,
    licenses: [{ expression: 'Apache-2.0' }],
  };
  writeForAll(join(tree, 'sbom.cdx.json'), `${JSON.stringify({
    bomFormat: 'CycloneDX', specVersion: '1.6', serialNumber: `urn:uuid:${randomUUID()}`,
    version: 1, metadata: { timestamp: new Date().toISOString(), component },
    components: components.map(entryOf),
    dependencies: [{ ref: 'novacron', dependsOn: components.map(purlOf) }],
  }, null, 1)}\n`);
}

/** Adds the SBOM and the licences to a finished tree. Throws if a licence is not allowed. */
export function stageSbom(tree: string): Component[] {
  const components = merged([...npmComponents(tree), ...cargoComponents(), ...goComponents(tree)]);
  checkLicences(components);
  writeSbom(tree, components);
  writeForAll(join(tree, 'THIRD-PARTY-LICENSES.txt'), licencesText(components));
  return components;
}
