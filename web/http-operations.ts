/** The routes without a definition that the page uses. test/api/coverage.test.ts says why. */
import type { PointFolder, PointTimeline } from '../contracts/api/points.ts';
import type { OperationView } from '../contracts/api/resources.ts';
import type { ImageUpload } from '../contracts/status/inventory.ts';

type FilePlace = { vm: string; point: string; from?: string; path?: string; volume?: string };

export interface HttpOperations {
  getOperation: { input: { operation: string }; answer: OperationView };
  createProjectVm: {
    input: { project: string; start: boolean; cloudInitUserData: string | undefined };
    answer: OperationView;
  };
  uploadImage: { input: ImageUpload & { host: string }; answer: { ticket: string } };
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
