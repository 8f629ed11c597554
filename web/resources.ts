/** The API's responses, with the contracts behind the fields that its schemas leave open. */
import type { z } from 'zod';
import type * as api from '../contracts/api/resources.ts';
import type { VmSpec } from '../contracts/runner.ts';
import type { Answer, Item } from './operations.ts';

type Of<Schema, Known = unknown> = Omit<z.infer<Schema>, keyof Known> & Known;

export type Vm = Of<typeof api.vm, { spec?: VmSpec }>;
export type Host = Item<'listHosts'>;
export type Site = Item<'listSites'>;
export type MigrationRow = Of<typeof api.migrationRow>;
export type Migration = Answer<'getMigration'>;
export type Protection = Item<'listProtections'>;
export type Rollout = Answer<'getRollout'>;
export type Operation = api.OperationView;
export type { Failure } from './api.ts';
