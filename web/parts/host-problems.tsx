/** The failing health checks and failed units of hosts. */
import type { Host } from '../resources.ts';
import { Problem } from './layout.tsx';

const shownCountMax = 8;

/** Those of the host `first` come first. */
export function HostProblems({ hosts, first }: { hosts: readonly Host[]; first?: string | null }) {
  const all = hosts.toSorted((a, b) => Number(b.host === first) - Number(a.host === first))
    .flatMap(({ host, problems }) => problems.map((one) => ({ host, ...one })));
  return (
    <>
      {all.slice(0, shownCountMax).map(({ host, check, problem }) => (
        <Problem key={`${host} ${check}`} failure={{
          code: '', message: `Host ${host} fails its ${check} check`, detail: problem, remedy: '',
        }} />
      ))}
      {all.length > shownCountMax && <p>{all.length - shownCountMax} more checks fail.</p>}
    </>
  );
}
