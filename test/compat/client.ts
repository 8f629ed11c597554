/** The names that `import ... from 'novacron'` and `connect()` give a program. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';

/** The client connects only when a call needs it, so nothing has to listen here. */
const config = {
  temporal: { address: '127.0.0.1:1', namespace: 'novacron', tls: null },
  payloadKeysPath: null,
  ledger: { address: '127.0.0.1', port: 1 },
  tls: { certPath: 'cert.pem', keyPath: 'key.pem', caPath: 'ca.pem' },
};

/** `vms.create` and so on. */
function functionsOf(holder: object, prefix = ''): string[] {
  return Object.entries(holder).flatMap(([name, value]) => {
    if (typeof value === 'function') return [`${prefix}${name}`];
    return value instanceof Object ? functionsOf(value, `${prefix}${name}.`) : [];
  });
}

/** Types do not exist at run time, so their names come from the source. */
function exportedNames(file: string): string[] {
  const text = readFileSync(file, 'utf8');
  const found = (pattern: RegExp): string[] => [...text.matchAll(pattern)].map((match) => match[1]!);
  return [
    ...found(/^export (?:interface|type|class) (\w+)/gm),
    ...found(/^export (?:type )?\{([^}]*)\}/gm).flatMap((list) => list.match(/\w+(?=\s*(,|$))/g) ?? []),
    ...found(/^export (?:type )?\* from '(.*)'/gm).flatMap((path) => exportedNames(join(dirname(file), path))),
  ];
}

export async function describeClient(root: string): Promise<Record<string, string[]>> {
  const entry = join(root, 'client/index.ts');
  const exported = await import(entry);
  const folder = mkdtempSync(join(tmpdir(), 'novacron-client-'));
  try {
    const path = join(folder, 'operator.json');
    writeFileSync(path, JSON.stringify(config));
    const client = await exported.connect({ config: path });
    await client.close();
    return {
      exports: Object.keys(exported).sort(),
      types: exportedNames(entry).filter((name) => !(name in exported)).sort(),
      functions: functionsOf(client).sort(),
    };
  } finally {
    rmSync(folder, { recursive: true });
  }
}
