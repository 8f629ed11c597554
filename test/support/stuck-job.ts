/** The backup job that libvirt keeps if its daemon is killed as the job begins. */
import { readFileSync } from 'node:fs';
import { hasCode } from '../../client/failure-of-error.ts';
import type { LibvirtHost } from '../../lab/libvirt/host.ts';
import { observeDomain } from '../../runners/host/libvirt/domain-view.ts';
import { Libvirt } from '../../runners/host/libvirt/virsh.ts';

/** What libvirtd reads about a running domain when it starts. */
export const statusOf = (host: LibvirtHost, domain: string): string =>
  readFileSync(host.outside(`run/libvirt/qemu/${domain}.xml`), 'utf8');

export async function signalQemu(host: LibvirtHost, domain: string, signal: string): Promise<void> {
  const [, pid = ''] = /<domstatus .*pid='(\d+)'/.exec(statusOf(host, domain)) ?? [];
  await host.kill(pid, signal);
}

/** Follows the remedy of libvirt/job-stuck if the domain has that failure, and says whether it had. */
export async function clearStuckJob(host: LibvirtHost, domain: string): Promise<boolean> {
  try {
    await observeDomain(new Libvirt(host.outside('.')), domain);
    return false;
  } catch (error) {
    if (!hasCode(error, 'libvirt/job-stuck')) throw error;
  }
  await host.virsh('destroy', domain);
  await host.restart('TERM');
  await host.virsh('start', domain, '--paused');
  return true;
}
