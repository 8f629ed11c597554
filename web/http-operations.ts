/** The routes that the page uses and that have no definition in client/operations. */
import type { z } from 'zod';
import type { PointFolder, PointTimeline } from '../contracts/api/points.ts';
import type { OperationView, runningOperation } from '../contracts/api/resources.ts';
import type { HostImages, ImageUpload } from '../contracts/status/inventory.ts';

type FilePlace = { vm: string; point: string; from?: string; path?: string; volume?: string };

export interface HttpOperations {
  getOperation: { input: { operation: string }; answer: OperationView };
  listOperations: { input: object; answer: { running: z.infer<typeof runningOperation>[] } };
  cancelCreation: { input: { operation: string }; answer: unknown };
  createProjectVm: {
    input: { project: string; start: boolean; cloudInitUserData: string | undefined };
    answer: OperationView;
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
