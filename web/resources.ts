/** The API's responses, with the contracts behind the fields that its schemas leave open. */
import type { z } from 'zod';
import type { PointFolder, PointTimeline } from '../contracts/api/points.ts';
import type * as api from '../contracts/api/resources.ts';
import type { VmSpec } from '../contracts/runner.ts';
import type { HostImages, ImageUpload } from '../contracts/status/inventory.ts';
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
export type Failure = Of<typeof api.failure>;

type FilePlace = { vm: string; point: string; from?: string; path?: string; volume?: string };

/** The routes that the page uses and that have no definition in client/operations. */
export interface HttpOperations {
  getOperation: { input: { operation: string }; answer: Operation };
  listOperations: { input: object; answer: { running: Of<typeof api.runningOperation>[] } };
  cancelCreation: { input: { operation: string }; answer: unknown };
  createProjectVm: {
    input: { project: string; start: boolean; cloudInitUserData: string | undefined };
    answer: Operation;
  };
  listImages: { input: object; answer: HostImages };
  openUpload: { input: ImageUpload & { host: string }; answer: { ticket: string } };
  deleteImage: { input: { host: string; path: string }; answer: unknown };
  getPointTimeline: { input: { vm: string; hours: number | undefined }; answer: PointTimeline };
  listFiles: { input: FilePlace; answer: PointFolder };
  downloadFile: { input: FilePlace; answer: unknown };
  addRepository: {
    input: { secretCredentials: Record<string, string> };
    answer: { name: string; created: boolean; warnings: string[] };
  };
  getSignIn: { input: object; answer: { oidcUrl: string | null } };
  openConsole: { input: { vm: string }; answer: { ticket: string } };
}
