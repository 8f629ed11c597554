/** The side of `novacron-host finish`: asks the runner to exit, and waits until it has. */
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { askHost, type LocalStatus } from '../../client/host-socket.ts';
import { signalProcess } from '../../lib/signal.ts';

const pollEveryMs = 500;
/**
 * A runner of 0.1.0 can stay alive after it has stopped serving. systemd then starts no other, so
 * nothing renews the host's leases. A kill is safe: the next runner adopts the VMs.
 */
const lingerMsMax = 5_000;

/** Later ones force their exit, and may need longer before that to free a guest's memory. */
const isOfFirstRelease = ({ checks }: LocalStatus): boolean => !('temporal' in checks);

/** A runner in a container reports a pid that may be another program's here. */
const isRunner = (pid: number): Promise<boolean> => readFile(`/proc/${pid}/cmdline`, 'utf8')
  .then((words) => /runners\/host\/main\.[jt]s\0/.test(words), () => false);

/** A runner that is only slow still has its socket. */
const isSocketClosed = ({ cause }: Error): boolean =>
  ['ENOENT', 'ECONNREFUSED'].includes((cause as NodeJS.ErrnoException | undefined)?.code ?? '');

/** Failure: host/unreachable. */
export async function finishRunner(
  socketPath: string, tell: (line: string) => void,
): Promise<Pick<LocalStatus, 'host' | 'pid'>> {
  const look = async (): Promise<LocalStatus> =>
    (await askHost({ socketPath, request: { version: 1, op: 'status' } })).status;
  const first = await look();
  const { pid, host } = first;
  await askHost({ socketPath, request: { version: 1, op: 'finish' } });
  let [told, servedAtMs] = ['', performance.now()];
  for (; signalProcess(pid, 0); await sleep(pollEveryMs)) {
    const now = await look().catch((error: Error) => (isSocketClosed(error) ? 'closed' : 'silent'));
    // The next runner may already be answering.
    const open = typeof now === 'object' && now.pid === pid ? now.openMigrations.join(', ') : '';
    if (open !== '' && open !== told) tell(`waiting for migration of ${open}`);
    told = open;
    if (now !== 'closed' || !isOfFirstRelease(first)) servedAtMs = performance.now();
    if (performance.now() - servedAtMs > lingerMsMax && await isRunner(pid)) {
      tell(`the runner has stopped serving but has not exited; killing pid ${pid}`);
      signalProcess(pid, 'SIGKILL');
      servedAtMs = performance.now();
    }
  }
  return { host, pid };
}
