// Debian and Ubuntu packages: asks dpkg what is missing, installs as root, else prints the line.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { isCheckout } from './paths.mjs';
import { SetupError, runProgram } from './process.mjs';
import { distribution } from './requirements.mjs';

const forBuilding = ['build-essential', 'cmake', 'pkg-config', 'git', 'python3'];
/** For running VMs and making the lab's guests. */
const base = [
  'ca-certificates',
  'qemu-system-x86', 'qemu-utils', 'seabios', 'ovmf', 'nftables', 'iproute2', 'cpio', 'e2fsprogs',
  'mmdebstrap', 'debian-archive-keyring', 'openssl', 'busybox', 'openssh-client',
  'grub-pc-bin', 'swtpm', 'bind9-dnsutils', 'procps',
];
/** For the tests of the web page. Ubuntu has it only as a snap. */
const browser = distribution().id === 'debian' ? ['chromium'] : [];
/** For the programs of maven.mjs. */
const java = ['maven', 'default-jre-headless'];
/**
 * Only for tests: Temporal's time-skipping server, the production profile, Redis' tools, writes by
 * libfabric, completion in other shells, the Python checkers, a DNS server.
 */
const forTests = [
  ...java, 'redis-server', 'postgresql', 'libfabric1', 'zsh', 'fish',
  'python3-venv', 'bind9', ...browser];
/** Without its services. */
const libvirt = ['libvirt-daemon', 'libvirt-daemon-driver-qemu', 'libvirt-clients'];
/** systemd-creds, and what it loads to reach swtpm. */
const tpmSealing = ['systemd', 'libtss2-dev'];
/**
 * Writes by libfabric, a routing daemon for addresses that follow their VMs, what QEMU's
 * migration-test is compiled with, Prometheus, the .deb's checkers, two DNS servers, a PKCS#11
 * token, a shared store, and Temporal's time-skipping server.
 */
const forLong = [
  'libfabric1', 'ibverbs-providers', 'bird2', ...libvirt,
  'swtpm-tools', 'ninja-build', 'python3-venv', 'libglib2.0-dev', 'libzstd-dev',
  'zlib1g-dev', 'curl', 'prometheus', 'prometheus-alertmanager', 'lintian', 'man-db', ...browser,
  'bind9', 'knot', 'prometheus-blackbox-exporter', 'softhsm2', 'opensc', ...tpmSealing,
  'haproxy', 'wrk', 'postgresql', 'dbus-daemon', ...java,
];
/** libguestfs boots the machine's own kernel, which a container lacks. */
const kernel = distribution().id === 'debian' ? 'linux-image-cloud-amd64' : 'linux-image-virtual';
const forFiles = ['guestfish', 'libguestfs-xfs', ...existsSync('/lib/modules') ? [] : [kernel]];
const forPurpose = {
  test: forTests, ready: forTests, long: forLong, cluster: ['postgresql'], models: java,
  bench: ['curl', 'zstd', 'python3-venv'], faults: ['curl'], demo: ['curl'], machines: browser,
  files: forFiles, dns: ['bind9'],
  libvirt, outages: ['prometheus-blackbox-exporter'], pool: ['bind9', 'haproxy', 'wrk'],
  peers: ['etcd-server', 'iperf3', 'libfabric-dev'],
};
/** By package. They would listen on every address, and BIND would query the root servers. */
const unwantedUnits = {
  bind9: 'named.service', knot: 'knot.service', haproxy: 'haproxy.service',
  'etcd-server': 'etcd.service', iperf3: 'iperf3.service',
  'prometheus-blackbox-exporter': 'prometheus-blackbox-exporter.service',
};
const supported = { debian: ['12', '13'], ubuntu: ['24.04'] };

/** Packages of a purpose. */
export const systemPackages = (purpose) => (purpose === 'package' ? forBuilding
  : [...(isCheckout ? forBuilding : []), ...base, ...forPurpose[purpose] ?? []]);

const missingOf = (packages) => {
  const format = '${Package} ${db:Status-Status}\n';
  const asked = spawnSync('dpkg-query', ['-W', '-f', format, ...packages], {
    encoding: 'utf8',
  });
  const installed = new Set((asked.stdout ?? '').split('\n')
    .filter((line) => line.endsWith(' installed')).map((line) => line.split(' ')[0]));
  return packages.filter((name) => !installed.has(name));
};

/** Installs what is missing; returns 'cached' when nothing is. */
export const installSystemPackages = async ({ purpose, env: inherited, log, onLine }) => {
  const { id, version } = distribution();
  const missing = missingOf(systemPackages(purpose));
  if (missing.length === 0) return 'cached';
  if (!supported[id]) {
    throw new SetupError(
      `this system (${id || 'unknown'} ${version}) has no apt packages of Debian or Ubuntu: `
      + `install these yourself and run this again: ${missing.join(' ')}`);
  }
  const line = `apt-get install -y --no-install-recommends ${missing.join(' ')}`;
  if (process.getuid() !== 0) {
    throw new SetupError(
      `system packages are missing; run: sudo sh -c 'apt-get update && ${line}'`);
  }
  const env = {
    ...inherited, DEBIAN_FRONTEND: 'noninteractive',
    // A test machine's own Redis and PostgreSQL are not wanted: only the programs are.
    RUNLEVEL: '1',
  };
  const options = { env, log, onLine };
  const wait = ['-o', 'DPkg::Lock::Timeout=600'];
  await runProgram('apt-get', [...wait, 'update'], options);
  const units = missing.flatMap((name) => unwantedUnits[name] ?? []);
  if (units.length > 0 && existsSync('/run/systemd/system')) {
    await runProgram('systemctl', ['mask', ...units], options);
  }
  // After an interrupted installation apt refuses to work. A busy dpkg is left to apt's wait.
  await runProgram('dpkg', ['--configure', '--pending'], options).catch(() => undefined);
  const install = [...wait, 'install', '-y', '--no-install-recommends'];
  await runProgram('apt-get', [...install, '--fix-broken', '--no-remove'], options);
  await runProgram('apt-get', [...install, ...missing], options);
  return supported[id].includes(version) ? 'done' : `done (${id} ${version} was never tried)`;
};
