/** A VM as another product describes it, with all that an import changes or leaves out. Pure. */
import { CodedError } from '../../../contracts/failures.ts';
import type { DiskHardware, MachineHardware } from '../../../contracts/guest/hardware.ts';
import type { NicSpec } from '../../../contracts/runner.ts';

export interface Difference {
  readonly item: string;
  readonly reason: string;
}
export interface LeftOut extends Difference {
  /** The guest may depend on it, so the import needs the operator's consent. */
  readonly needsConsent: boolean;
}

/** A file that the description names. */
export interface SourceFile {
  /** Where it would be on the machine that wrote the description. */
  readonly path: string;
  /** As the description names it: a URI, or a volume with its storage. */
  readonly written?: string | undefined;
  /** As declared; absent if only the content tells. */
  readonly format?: string | undefined;
  /** The least size of an intact file. */
  readonly fileBytes?: number | undefined;
  /** The same if it is a raw image, which cannot tell that it was cut off. */
  readonly rawBytesMin?: number | undefined;
  /** The declared size of the disk. */
  readonly diskBytes?: number | undefined;
  readonly isGzip?: boolean;
  readonly isChunked?: boolean;
  /** The description gives it a backing file. */
  readonly isOverlay?: boolean;
  /** Only this many bytes of its content count. */
  readonly contentBytes?: number;
}

export interface Drive extends Pick<DiskHardware, 'bus' | 'serial' | 'identity' | 'limits'> {
  readonly name: string;
  readonly isCdrom: boolean;
  /** Null for a blank disk, which has a size. */
  readonly file: SourceFile | null;
  readonly sizeBytes?: number | undefined;
}

export interface Card {
  readonly model: string;
  readonly macAddress?: string | undefined;
  readonly network: string;
  readonly mtu?: number | undefined;
  readonly limits?: NicSpec['limits'];
}

/** The files besides disks, by their names in `--source`. */
export const sideFileNames = ['nvram', 'tpm', 'kernel', 'initrd'] as const;

/** Stands for a network card in a boot order. */
export const networkBoot = 'the network';

export class ForeignVm {
  name = '';
  memoryBytes = 0;
  vcpuCount = 1;
  /** In the source's spelling. */
  machineType = '';
  /** Null: the cluster's default. */
  cpuModel: string | null = null;
  firmware: 'bios' | 'uefi' = 'bios';
  secureBoot = false;
  guestAgent = false;
  commandLine = '';
  generationId: string | undefined;
  /** Names of drives; empty for disks before CD-ROMs. */
  bootOrder: string[] = [];
  readonly hardware: MachineHardware = {};
  readonly files: { [Name in typeof sideFileNames[number]]?: SourceFile } = {};
  drives: Drive[] = [];
  readonly cards: Card[] = [];
  readonly changed: Difference[] = [];
  readonly leftOut: LeftOut[] = [];

  get isQ35(): boolean { return this.machineType.includes('q35'); }

  namesOf(kind: 'disk' | 'cdrom'): string[] {
    return this.drives.flatMap(({ name, isCdrom }) => (isCdrom === (kind === 'cdrom') ? name : []));
  }

  change(item: string, reason: string): void {
    this.changed.push({ item, reason });
  }

  /** For something that a guest can do without. */
  omit(item: string, reason = 'not supported'): void {
    this.leftOut.push({ item, reason, needsConsent: false });
  }

  /** For something that a guest may depend on. */
  lack(item: string, reason = 'not supported'): void {
    this.leftOut.push({ item, reason, needsConsent: true });
  }

  /** Every common guest has an AHCI driver, which cannot be said of virtio. */
  replaceBus(drive: string, controller: string): 'sata' {
    this.change(drive, `its ${controller} controller becomes SATA`);
    this.change(drive, 'needs an AHCI driver in the guest, and its links in /dev/disk may change');
    return 'sata';
  }
}

export const unreadable = (problem: string, cause?: unknown): CodedError =>
  new CodedError('input/invalid', problem, cause);

/** Parses a whole number of the description; undefined for absent text. */
export function wholeNumber(text: string | undefined, what: string): number | undefined {
  if (text === undefined || text.trim() === '') return undefined;
  if (/^\s*\+?\d{1,16}\s*$/.test(text)) return Number(text);
  throw unreadable(`${what} is ${JSON.stringify(text.slice(0, 40))}, expected a whole number`);
}

/** The operator's choices. */
export interface Choices {
  readonly name?: string | undefined;
  readonly cpuModel?: string | undefined;
  /** The segment for each network of the source; the key `*` stands for the others. */
  readonly segments?: Readonly<Record<string, string>> | undefined;
  /** A file for a disk, `nvram`, `tpm`, `kernel` or `initrd`; `none` leaves it out. */
  readonly sources?: Readonly<Record<string, string>> | undefined;
}
