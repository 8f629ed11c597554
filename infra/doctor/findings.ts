/** Turns the observations of observe.ts into the findings that doctor prints. Pure. */
import { isCheckout } from '../../lib/installation.ts';
import { suitsHugePages } from '../../lib/memory-mount.ts';
import type { SwtpmConfinement } from './apparmor.ts';

/** Results of the probes; null where a probe could not run. */
export interface Observations {
  readonly kernelRelease: string;
  readonly accelerator: { readonly accelerator: 'kvm' | 'tcg'; readonly reason: string };
  readonly emulationProblem: string | null;
  readonly kernel: KernelProbe | null;
  readonly qemuVersion: string | null;
  readonly machineTypes: readonly string[];
  readonly secondQemuVersion: string | null;
  readonly congestionControls: readonly string[];
  readonly rdmaDevices: readonly string[];
  readonly hasCgroup2: boolean;
  readonly bridgeSetProblem: string | null;
  /** Programs that a runner calls and that are not on PATH. */
  readonly programsMissing: readonly string[];
  /** Overlap of the VM uids with a subordinate range, or null. */
  readonly uidRangeProblem: string | null;
  readonly isRoot: boolean;
  readonly syncMsP50: number | null;
  readonly memoryBytes: number;
  readonly memoryFreeBytes: number;
  /** The file system that holds guest memory; null if it could not be measured. */
  readonly guestMemory: {
    readonly path: string; readonly isTmpfs: boolean; readonly sizeBytes: number;
    readonly hasHugePages: boolean; readonly hasNoSwap: boolean;
    /** The kernel's switch that overrides every mount. */
    readonly isDenied?: boolean;
  } | null;
  readonly hasSwap: boolean;
  readonly memoryOvercommit: number;
  readonly diskFreeBytes: number | null;
  readonly clockSource: string;
  /** Whether an AppArmor profile lets swtpm into the VMs' directories. */
  readonly swtpmConfinement: SwtpmConfinement;
}

/** The output of native/probe. */
export interface KernelProbe {
  readonly userfaultfdCall: boolean;
  readonly userfaultfdDevice: boolean;
  readonly writeProtectAsync: boolean;
  readonly minorFaultsOnSharedMemory: boolean;
  readonly missingFaultsOnSharedMemory: boolean;
  readonly dirtyTracking: boolean;
  readonly reason: string | null;
}

/** One line of the report: an observation and its consequence. */
export interface Finding {
  readonly subject: string;
  readonly state: 'good' | 'limited' | 'missing';
  readonly found: string;
  readonly follows: string;
}

const gibibytes = (bytes: number): string => `${(bytes / 2 ** 30).toFixed(1)} GiB`;
/** Slower flushes lengthen the downtime noticeably: it includes two ledger writes. */
const syncMsGood = 2;

function trackingFinding(kernel: KernelProbe | null): Finding {
  const subject = 'dirty tracking (PAGEMAP_SCAN)';
  if (kernel === null) {
    return { subject, state: 'missing', found: 'the probe program is missing or does not run',
      follows: isCheckout ? 'Run `npm run setup`.' : 'Reinstall NovaCron for this platform.' };
  }
  return kernel.dirtyTracking
    ? { subject, state: 'good', found: 'three written pages were found among 64',
      follows: 'Migrations use the direct engine.' }
    : { subject, state: 'missing', found: kernel.reason ?? 'it does not work',
      follows: 'The direct engine needs Linux 6.7 or newer and root; otherwise the stream '
        + 'engine is used.' };
}

function postCopyFinding(kernel: KernelProbe | null): Finding {
  const works = kernel?.minorFaultsOnSharedMemory === true && kernel.missingFaultsOnSharedMemory;
  return { subject: 'post-copy (userfaultfd on shared memory)', state: works ? 'good' : 'limited',
    found: works ? 'minor and missing faults are offered' : 'not offered',
    follows: works ? 'This host can be the target of a post-copy migration.'
      : 'A guest that writes faster than the link cannot be migrated here.' };
}

function acceleratorFinding({ accelerator, emulationProblem }: Observations): Finding {
  if (accelerator.accelerator === 'kvm') {
    return { subject: 'accelerator', state: 'good',
      found: accelerator.reason, follows: 'VMs run under KVM.' };
  }
  return { subject: 'accelerator', state: emulationProblem === null ? 'limited' : 'missing',
    found: accelerator.reason,
    follows: emulationProblem === null ? 'VMs run under TCG: all works, but many times slower.'
      : `No VM can run here: ${emulationProblem}.` };
}

function qemuFindings(seen: Observations): Finding[] {
  const { qemuVersion, machineTypes, secondQemuVersion } = seen;
  const newest = machineTypes.find((name) => name.startsWith('pc-i440fx')) ?? 'none';
  return [
    { subject: 'QEMU', state: qemuVersion === null ? 'missing' : 'good',
      found: qemuVersion ?? 'not installed',
      follows: qemuVersion === null ? 'apt-get install qemu-system-x86'
        : `${machineTypes.length} versioned machine types, newest ${newest}.` },
    ...(isCheckout ? [{ subject: 'second QEMU for comparisons',
      state: secondQemuVersion === null ? 'limited' : 'good',
      found: secondQemuVersion ?? 'not unpacked',
      follows: secondQemuVersion === null ? 'Only benchmarks need it; `npm run bench` unpacks it.'
        : 'The benchmark measures its engines.' } as const] : []),
  ];
}

function networkFindings(seen: Observations): Finding[] {
  const { congestionControls, rdmaDevices, bridgeSetProblem } = seen;
  const hasBbr = congestionControls.includes('bbr');
  return [
    { subject: 'congestion control', state: hasBbr ? 'good' : 'limited',
      found: congestionControls.join(' '),
      follows: hasBbr ? 'Lossy long links are used well (bbr).'
        : 'Long lossy links need many connections per migration: run `modprobe tcp_bbr`.' },
    { subject: 'RDMA', state: rdmaDevices.length > 0 ? 'good' : 'limited',
      found: rdmaDevices.join(' ') || 'no device',
      follows: 'Migrations use TCP with TLS unless RDMA is configured.' },
    { subject: 'NIC gate (nftables bridge set)',
      state: bridgeSetProblem === null ? 'good' : 'missing',
      found: bridgeSetProblem ?? 'an element with a timeout was accepted in a test namespace',
      follows: bridgeSetProblem === null ? 'A VM whose lease expires is cut off the network.'
        : 'VMs cannot be fenced here: nftables and root are needed.' },
  ];
}

/** The programs that a runner calls besides QEMU itself, and the Debian package of each. */
export const runnerPrograms = {
  'bridge': 'iproute2', 'busybox': 'busybox', 'ip': 'iproute2', 'nft': 'nftables',
  'qemu-img': 'qemu-utils', 'qemu-nbd': 'qemu-utils',
} as const;

function packagesOf(programs: readonly string[]): string {
  const packages: Readonly<Record<string, string>> = runnerPrograms;
  return [...new Set(programs.map((program) => packages[program] ?? program))].join(' ');
}

function hostFindings(seen: Observations): Finding[] {
  const { syncMsP50, memoryBytes, memoryFreeBytes, diskFreeBytes } = seen;
  const isFast = syncMsP50 !== null && syncMsP50 <= syncMsGood;
  const lacking = seen.programsMissing.join(', ');
  return [
    { subject: 'programs', state: lacking === '' ? 'good' : 'missing',
      found: lacking === '' ? 'all that a runner needs' : `not on PATH: ${lacking}`,
      follows: lacking === '' ? 'Nothing to install.'
        : `apt-get install ${packagesOf(seen.programsMissing)}` },
    { subject: 'rights', state: seen.isRoot ? 'good' : 'limited',
      found: seen.isRoot ? 'root' : 'not root',
      follows: seen.isRoot ? 'Lab and runner can be started.' : 'Lab and runner need root.' },
    { subject: 'VM users', state: seen.uidRangeProblem === null ? 'good' : 'limited',
      found: seen.uidRangeProblem === null ? 'outside all subordinate ranges' : 'shared',
      follows: `${seen.uidRangeProblem ?? 'No other account can become the user of a VM'}.` },
    { subject: 'cgroup v2', state: seen.hasCgroup2 ? 'good' : 'limited',
      found: seen.hasCgroup2 ? 'mounted' : 'not mounted',
      follows: seen.hasCgroup2 ? 'CPU of VMs is accounted per cgroup.'
        : 'CPU of VMs is accounted per process.' },
    { subject: 'disk flush', state: isFast ? 'good' : 'limited',
      found: syncMsP50 === null ? 'could not be measured'
        : `fdatasync ${syncMsP50.toFixed(2)} ms (median)`,
      follows: 'Two ledger writes are part of the downtime of each migration.' },
    { subject: 'memory', state: 'good',
      found: `${gibibytes(memoryFreeBytes)} free of ${gibibytes(memoryBytes)}`,
      follows: 'A migration needs room for the guest\'s memory on the target.' },
    guestMemoryFinding(seen),
    hugePagesFinding(seen),
    { subject: 'disk', state: diskFreeBytes === null ? 'limited' : 'good',
      found: diskFreeBytes === null ? 'unknown' : `${gibibytes(diskFreeBytes)} free`,
      follows: 'A migration copies local disks to the target.' },
    { subject: 'clock', state: 'good',
      found: seen.clockSource, follows: 'Leases use the monotonic clock.' },
  ];
}

function guestMemoryFinding({ guestMemory, memoryBytes }: Observations): Finding {
  const subject = 'guest memory';
  if (guestMemory?.isTmpfs !== true) {
    return { subject, state: 'limited', found: `${guestMemory?.path ?? 'memoryDir'} is not a tmpfs`,
      follows: 'Mount a tmpfs and set memoryDir to it; migrations need one.' };
  }
  const { path, sizeBytes } = guestMemory;
  const isSmall = sizeBytes > 0 && sizeBytes < 0.75 * memoryBytes;
  return { subject, state: isSmall ? 'limited' : 'good',
    found: `tmpfs of ${sizeBytes === 0 ? 'unlimited size' : gibibytes(sizeBytes)} at ${path}`,
    follows: isSmall
      ? `VMs get only this much of the RAM. For more: mount -o remount,size=90% ${path}`
      : 'A VM starts or arrives only if all of its memory fits here and in RAM.' };
}

function hugePagesFinding(seen: Observations): Finding {
  const { hasHugePages = false, hasNoSwap = false } = seen.guestMemory ?? {};
  const subject = 'huge pages';
  const found = `${hasHugePages ? 'on' : 'off'} for guest memory${hasNoSwap ? ', noswap' : ''}`;
  const limited = (follows: string): Finding => ({ subject, state: 'limited', found, follows });
  if (hasHugePages && !hasNoSwap && seen.hasSwap) {
    return limited('Some kernels corrupt huge pages that they swap. Drain the host, and mount '
      + 'memoryDir again with noswap or without huge pages.');
  }
  if (seen.memoryOvercommit > 1) {
    return limited(hasNoSwap ? '"memoryOvercommit" needs swap. Drain and reboot the host, or mount '
      + 'memoryDir again without noswap and huge pages.' : '"memoryOvercommit" needs small pages.');
  }
  if (!suitsHugePages(seen.kernelRelease)) {
    return limited('Use them only on Linux 6.12, or 6.18 or newer.');
  }
  if (seen.guestMemory?.isDenied === true) {
    return limited('The kernel gives none while /sys/kernel/mm/transparent_hugepage/shmem_enabled '
      + 'is "deny". Write "never" there, which leaves the choice to each mount.');
  }
  return hasHugePages ? { subject, state: 'good', found, follows: 'Guests get pages of 2 MiB.' }
    : limited('`init` and `join` turn them on for a new host; for others see '
      + 'docs/operations/kvm.md.');
}

function appArmorFindings({ swtpmConfinement }: Observations): Finding[] {
  const subject = 'AppArmor profile of swtpm';
  if (swtpmConfinement === 'none') return [];
  return [swtpmConfinement === 'allowed'
    ? { subject, state: 'good', found: 'it allows stateDir', follows: 'VMs can have a TPM.' }
    : { subject, state: 'limited', found: "it lacks NovaCron's rule for stateDir",
      follows: 'VMs with a TPM cannot start. `novacron init`, `join` and `services start` add '
        + 'the rule.' }];
}

/** All findings, the most important first. */
export function findingsOf(seen: Observations): readonly Finding[] {
  return [
    { subject: 'kernel', state: 'good',
      found: seen.kernelRelease, follows: 'Its features are probed below.' },
    acceleratorFinding(seen),
    trackingFinding(seen.kernel),
    postCopyFinding(seen.kernel),
    ...qemuFindings(seen),
    ...networkFindings(seen),
    ...hostFindings(seen),
    ...appArmorFindings(seen),
    { subject: 'embedded Temporal', state: 'limited', found: 'dev server with a SQLite file',
      follows: 'It runs on one machine, without redundancy.' },
  ];
}

/** The engine that migrations use on this host. */
export const engineOf = (seen: Observations): 'direct' | 'none' =>
  seen.kernel?.dirtyTracking === true && seen.qemuVersion !== null ? 'direct' : 'none';
