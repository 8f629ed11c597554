/**
 * Lets processes stand still together and go on together, as on a machine that stalls, by the
 * kernel's freezer. Signals would come to one after the other, and SIGCONT would also let those go
 * on that a guard has stopped.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import { emptyGroup } from './starve.ts';

/** Where version 2 of cgroups is: beside those of version 1, or alone. */
const roots = ['/sys/fs/cgroup/unified', '/sys/fs/cgroup'] as const;
const prefix = 'novacron-frozen-';

/** Group of a process in version 2, from /proc/PID/cgroup. Pure. */
const groupIn = (text: string): string => /^0::(.+)$/m.exec(text)?.[1] ?? '/';

/** Who stands still; `thaw` lets them go on. */
export interface Frozen {
  readonly thaw: () => Promise<void>;
}

/** Freezes all that `pidsOf` answers, until it names nobody new. Failure: internal, no cgroups. */
export async function freeze(
  pidsOf: () => Promise<readonly number[]>, name: string,
): Promise<Frozen> {
  const root = roots.find((path) => existsSync(join(path, 'cgroup.controllers')));
  if (root === undefined) throw new CodedError('internal', 'there is no cgroup of version 2');
  const group = join(root, `${prefix}${name}`);
  mkdirSync(group, { recursive: true });
  // Whoever comes into it stands at once.
  writeFileSync(join(group, 'cgroup.freeze'), '1');
  const seen = new Set<number>();
  let before = '/';
  for (let fresh = await pidsOf(); fresh.length > 0;) {
    for (const pid of fresh) {
      seen.add(pid);
      try {
        before = groupIn(readFileSync(`/proc/${pid}/cgroup`, 'utf8'));
        writeFileSync(join(group, 'cgroup.procs'), String(pid));
      } catch {
        // It has ended.
      }
    }
    fresh = (await pidsOf()).filter((pid) => !seen.has(pid));
  }
  return {
    thaw: async () => {
      writeFileSync(join(group, 'cgroup.freeze'), '0');
      await emptyGroup(group, join(root, before));
    },
  };
}
