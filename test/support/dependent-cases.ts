/** For files whose cases build on each other. */
import { beforeEach, onTestFailed } from 'vitest';

/** Fails the later cases at once, since they would only wait for their time limits. */
export function stopAtFirstFailure(): void {
  let failed: string | undefined;
  beforeEach(({ task }) => {
    if (failed !== undefined) throw new Error(`an earlier case has failed: ${failed}`);
    onTestFailed(() => void (failed = task.name));
  });
}
