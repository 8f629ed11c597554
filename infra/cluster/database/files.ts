/** The database's secrets and configuration files. An existing file is never overwritten. */
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { publicFileMode, secretFileMode, writeFileAtomically } from '../../../lib/atomic-file.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { accessPathOf, credentialsDir, writeConfig, writeIfMissing } from '../config-files.ts';
import { configPath, ports } from '../machine.ts';
import type { Layout, Machine } from '../machine.ts';
import { createDatabaseAuthority, issueMemberCertificate } from './certificates.ts';
import {
  credentialFiles, databaseClients, databaseConfig, recordsDatabase, roleOf,
} from './config.ts';
import type { DatabaseConfig } from './config.ts';
import { installedMajors, programDirOf } from './programs.ts';

/** What all members share. Only root reads it, and no backup holds it. */
const databaseSecrets = z.object({
  version: z.literal(1), postgresqlMajor: z.int(),
  authority: z.object({ certPem: z.string(), keyPem: z.string() }),
  passwords: z.record(z.enum(databaseClients), z.string()),
});
type DatabaseSecrets = z.infer<typeof databaseSecrets>;

export const secretsPath = (layout: Pick<Layout, 'etc'>): string =>
  configPath(layout, 'database-secrets');

export const readSecrets = (layout: Pick<Layout, 'etc'>): DatabaseSecrets =>
  readConfigFile({ path: secretsPath(layout), schema: databaseSecrets });

export const readDatabaseConfig = (layout: Layout): DatabaseConfig =>
  readConfigFile({ path: configPath(layout, 'database'), schema: databaseConfig });

const newSecret = (): string => randomBytes(32).toString('hex');
const writeSecret = (path: string, value: object): Promise<void> =>
  writeIfMissing(path, `${JSON.stringify(value, null, 2)}\n`, secretFileMode);

export async function writeDatabaseFiles({ layout, host }: Machine): Promise<void> {
  const { name, address } = host;
  await writeSecret(secretsPath(layout), {
    version: 1, postgresqlMajor: installedMajors()[0], authority: await createDatabaseAuthority(),
    passwords: { api: newSecret(), control: newSecret() },
  });
  const { postgresqlMajor, authority, passwords } = readSecrets(layout);
  const dir = credentialsDir(layout, 'database');
  const files = credentialFiles(dir);
  await writeIfMissing(files.ca, authority.certPem, publicFileMode);
  if (!existsSync(files.cert)) {
    const { certPem, keyPem } = await issueMemberCertificate(authority, address);
    await writeFileAtomically({ path: files.key, data: keyPem, mode: secretFileMode });
    await writeFileAtomically({ path: files.cert, data: certPem, mode: publicFileMode });
  }
  await writeSecret(files.passwords, passwords);
  for (const client of databaseClients) {
    await writeSecret(accessPathOf(layout, client), {
      version: 1, addresses: [address], machineListDir: layout.etc, port: ports.postgresql,
      name: recordsDatabase, user: roleOf(client), password: passwords[client],
      caPem: authority.certPem,
    });
  }
  await writeIfMissing(
    join(credentialsDir(layout, 'temporal'), 'task-token.key'), newSecret(), secretFileMode);
  await writeConfig(layout, 'database', {
    name, listen: { address }, stateDir: layout.state('database'), credentialsDir: dir,
    machineListDir: layout.etc, programDir: programDirOf(postgresqlMajor),
  });
}
