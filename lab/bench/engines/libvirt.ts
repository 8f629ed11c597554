/**
 * `virsh migrate --live --tls` between a libvirt daemon in each host, as an engine.
 * docs/testing/comparisons.md gives the reason for each setting.
 */
import { chown, mkdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runCommand } from '../../command.ts';
import { qemuUid, startLibvirtHost } from '../../libvirt/host.ts';
import type { LibvirtHost } from '../../libvirt/host.ts';
import { writeQemuScript } from '../../libvirt/qemu-script.ts';
import type { LabHost } from '../../network/plan.ts';
import { commandIn } from '../../processes.ts';
import { engineVariable } from '../engine.ts';
import type { BenchEngine, MoveReport } from '../engine.ts';
import { blackoutOf, Observer, totalPartsOf } from '../observer.ts';
import { domainDirectory, domainName, domainXml, observerSocket } from './libvirt-domain.ts';
import { createPeerCertificates, peerHostname } from './qemu-tls.ts';
import { firstPort } from './qemu.ts';
import type { QemuEngineOptions } from './qemu.ts';

type LibvirtEngineOptions = Omit<QemuEngineOptions, 'name'>;
type Daemon = LibvirtHost & { readonly host: LabHost };

/** Where the guest runs, and where it goes next. */
interface Placement {
  readonly source: Daemon;
  readonly target: Daemon;
  readonly observer: Observer;
}

/** Probing a QEMU takes a daemon seconds, which must not become part of a timed migration. */
async function cacheCapabilities(daemon: LibvirtHost, emulator: string): Promise<void> {
  const cacheAfterUse = async (): Promise<string> => {
    await daemon.virsh('domcapabilities', '--virttype', 'qemu', '--emulatorbin', emulator);
    return await runCommand(
      [...daemon.enter, 'ls', '--full-time', '/var/cache/libvirt/qemu/capabilities']);
  };
  const first = await cacheAfterUse();
  if (await cacheAfterUse() === first) return;
  throw new Error('libvirt probes QEMU again at each use, so its times would be unfair to it');
}

export class LibvirtEngine implements BenchEngine {
  readonly name = 'libvirt-tls';
  readonly mark: string;
  readonly #options: LibvirtEngineOptions;
  readonly #environment: Readonly<Record<string, string>>;
  /** Holds the certificates, the domain's XML and its QEMU. */
  readonly #directory: string;
  readonly #daemons: Daemon[] = [];
  #placement: Placement | null = null;

  constructor(options: LibvirtEngineOptions) {
    this.mark = String(options.index);
    this.#options = options;
    this.#environment = { [engineVariable]: this.mark };
    this.#directory = join(options.lab.directories.data, `libvirt${options.index}`);
  }

  async boot(): Promise<void> {
    await this.discard();
    const { lab, program, guest, image, index } = this.#options;
    await createPeerCertificates(this.#directory);
    await runCommand(['chown', '-R', String(qemuUid), this.#directory]);
    const emulator = await writeQemuScript(this.#directory,
      { ...program, environment: { ...program.environment, ...this.#environment } });
    const source = await this.#startDaemon(lab.host(1), emulator);
    const target = await this.#startDaemon(lab.host(2), emulator);
    const xmlPath = join(this.#directory, 'domain.xml');
    await writeFile(xmlPath, domainXml({ guest, image, emulator, tap: `tl${index}` }));
    await source.virsh('create', xmlPath);
    const observer = await Observer.attach(source.outside(observerSocket), 10_000);
    this.#placement = { source, target, observer };
  }

  async rest(): Promise<void> {
    await this.#guest().source.virsh('suspend', domainName);
  }

  async wake(): Promise<void> {
    await this.#guest().source.virsh('resume', domainName);
  }

  host(): LabHost {
    return this.#guest().source.host;
  }

  async discard(): Promise<void> {
    this.#placement?.observer.close();
    this.#placement = null;
    for (const daemon of this.#daemons.splice(0)) {
      // Unlike the daemon's end, this waits until the tap is free for the next guest.
      await daemon.virsh('destroy', domainName).catch(() => undefined);
      await daemon.end();
      await rm(daemon.outside('.'), { recursive: true, maxRetries: 5 });
    }
  }

  async move(limitMs: number): Promise<MoveReport> {
    const { source, target, observer } = this.#guest();
    observer.clear();
    const ended = new AbortController();
    const following = Observer.follow(target.outside(observerSocket), ended.signal);
    const failure = await this.#migrate(source, target, limitMs);
    ended.abort();
    const arrived = await following;
    if (failure !== null || arrived === null) {
      arrived?.close();
      return failure ?? { outcome: 'failed', reason: 'the target has no QEMU' };
    }
    observer.close();
    this.#placement = { source: target, target: source, observer: arrived };
    return this.#report(observer, arrived);
  }

  #guest(): Placement {
    if (this.#placement === null) throw new Error(`${this.name} has no guest`);
    return this.#placement;
  }

  async #startDaemon(host: LabHost, emulator: string): Promise<Daemon> {
    const { lab, index } = this.#options;
    const daemon = { host, ...await startLibvirtHost({
      dir: lab.directories.data, name: `libvirt${index}-${host.name}`, namespace: host.namespace,
      environment: this.#environment,
      qemuSettings: [
        `migrate_tls_x509_cert_dir = "${this.#directory}"`, 'migrate_tls_x509_verify = 1',
        'migrate_tls_force = 1',
        // The other engines read the same kernel and initrd.
        'dynamic_ownership = 0',
      ],
    }) };
    this.#daemons.push(daemon);
    await mkdir(daemon.outside(domainDirectory));
    await chown(daemon.outside(domainDirectory), qemuUid, qemuUid);
    await cacheCapabilities(daemon, emulator);
    return daemon;
  }

  /** Returns null if it succeeds. virsh runs in the source host, where its CPU time counts. */
  async #migrate(source: Daemon, target: Daemon, limitMs: number): Promise<MoveReport | null> {
    const { index, multifdChannelCount } = this.#options;
    const address = target.host.migrationAddress;
    const endMs = performance.now() + limitMs;
    try {
      await runCommand(commandIn(source.host.namespace, [
        'virsh', '-c', source.uri, 'migrate', domainName, target.uri, '--live', '--p2p',
        '--tls', '--tls-destination', peerHostname,
        '--parallel', '--parallel-connections', String(multifdChannelCount),
        '--migrateuri', `tcp://${address}:${firstPort + index}`, '--listen-address', address,
      ]), { timeoutMs: limitMs, environment: this.#environment });
      return null;
    } catch (error) {
      return performance.now() < endMs ? { outcome: 'failed', reason: (error as Error).message }
        : { outcome: 'timeout', reason: `virsh had not ended after ${limitMs} ms` };
    }
  }

  #report({ events: source }: Observer, { events: target }: Observer): MoveReport {
    const [blackout, parts] = [blackoutOf(source, target), totalPartsOf(source, target)];
    if (blackout === null || parts === null) {
      return { outcome: 'failed', reason: 'the observers missed an event of the migration' };
    }
    return {
      outcome: 'completed', ...blackout, totalPartsMs: parts,
      totalMs: parts.connectMs + parts.memoryMs + parts.downtimeMs + parts.closingMs,
      rounds: source.filter(({ name }) => name === 'MIGRATION_PASS').length,
      details: { multifdChannels: this.#options.multifdChannelCount },
    };
  }
}
