/** `database.json`, which the units novacron-etcd and novacron-database share. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import type { ControlMachine } from '../../../contracts/ledger/control-machines.ts';
import { readMachineList } from '../../../lib/control-plane/machine-list.ts';

export const databaseConfig = z.strictObject({
  version: z.literal(1),
  /** Name of this control machine. */
  name: z.string(),
  /** Where PostgreSQL, Patroni and etcd listen. Their ports are fixed. */
  listen: z.strictObject({
    /** An address of this machine. */
    address: z.string(),
  }),
  /** Folder for the data of PostgreSQL and etcd. */
  stateDir: z.string(),
  /** Folder with the database's certificates and passwords. */
  credentialsDir: z.string(),
  /** Folder of `control-machines.json`. Without that file, this machine is the only member. */
  machineListDir: z.string(),
  /** Folder of PostgreSQL's programs. All members need the same major version. */
  programDir: z.string(),
  /** Settings of PostgreSQL on this machine, such as `shared_buffers`. Read at the start. */
  parameters: z.record(z.string().regex(/^[\w.]{1,100}$/),
    z.union([z.string(), z.number(), z.boolean()])).default({}),
});
export type DatabaseConfig = z.infer<typeof databaseConfig>;

export type Member = Pick<ControlMachine, 'name' | 'address'>;

export const ownMember = ({ name, listen: { address } }: DatabaseConfig): Member =>
  ({ name, address });

/** This machine comes first, unless it has been removed. */
export const membersOf = (config: DatabaseConfig): Member[] =>
  (readMachineList(config.machineListDir)?.machines ?? [ownMember(config)])
    .toSorted((a, b) => Number(b.name === config.name) - Number(a.name === config.name));

export const isListed = (config: DatabaseConfig): boolean =>
  membersOf(config).some(({ name }) => name === config.name);

export const patroniScope = 'novacron';
export const dataDir = ({ stateDir }: DatabaseConfig): string => join(stateDir, 'postgresql');
export const etcdDir = ({ stateDir }: DatabaseConfig): string => join(stateDir, 'etcd');

/** etcd goes by the same folder to tell a restart from a first start. */
export const hasEtcdState = (config: DatabaseConfig): boolean =>
  existsSync(join(etcdDir(config), 'member/wal'));

export interface CredentialFiles {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
  readonly passwords: string;
}

export const credentialFiles = (dir: string): CredentialFiles => ({
  ca: join(dir, 'authority.pem'), cert: join(dir, 'member.pem'), key: join(dir, 'member-key.pem'),
  passwords: join(dir, 'passwords.json'),
});

/** The system user of both units, and the name in their certificate. */
export const databaseUser = 'novacron-database';
/** The database of the audit log and the drill reports. */
export const recordsDatabase = 'novacron';
export const databaseClients = ['api', 'control'] as const;
export type DatabaseClient = (typeof databaseClients)[number];
export const roleOf = (client: DatabaseClient): string => `novacron_${client}`;
