/** The files that this host has reported as a VM's own, until the ledger has judged them. */
import type { Logger } from 'pino';
import { z } from 'zod';
import type { VmName } from '../../../contracts/identity.ts';
import { readChecked, writeDurably } from '../../hypervisor/durable-file.ts';

/** `overruled`: the ledger named another copy, so these may be the only files with their data. */
const state = z.enum(['reported', 'overruled']);
type State = z.infer<typeof state>;
const fileShape =
  z.object({ version: z.literal(1), serial: z.int(), vms: z.array(z.tuple([z.string(), state])) });

export class ReportedFiles {
  /** Entries up to this serial were stored before the last report. */
  serial = 0;
  /** Resolves when all changes so far are on disk, or could not be written. */
  written = Promise.resolve();
  readonly #path: string;
  readonly #log: Logger;
  #vms = new Map<string, State>();
  #isWriteDue = false;

  constructor(path: string, log: Logger) {
    this.#path = path;
    this.#log = log;
  }

  async load(): Promise<void> {
    const stored = await readChecked(this.#path, fileShape).catch((err: unknown) => {
      this.#log.error({ err }, 'the record of the last report is unreadable');
      return null;
    });
    this.serial = stored?.serial ?? 0;
    this.#vms = new Map(stored?.vms);
  }

  stateOf(vm: VmName): State | undefined {
    return this.#vms.get(vm);
  }

  begin(serial: number, vms: readonly VmName[]): Promise<void> {
    this.serial = serial;
    for (const vm of vms) this.#vms.set(vm, this.#vms.get(vm) ?? 'reported');
    return this.#write();
  }

  set(vm: VmName, next: State | undefined): Promise<void> {
    if (this.#vms.get(vm) === next) return this.written;
    if (next === undefined) this.#vms.delete(vm);
    else this.#vms.set(vm, next);
    return this.#write();
  }

  /** Changes that come during a write share the next one. */
  #write(): Promise<void> {
    if (this.#isWriteDue) return this.written;
    this.#isWriteDue = true;
    return this.written = this.written.then(() => {
      this.#isWriteDue = false;
      const text = JSON.stringify({ version: 1, serial: this.serial, vms: [...this.#vms] });
      return writeDurably(this.#path, `${text}\n`);
    }).catch((err: unknown) => this.#log.error({ err }, 'the report could not be recorded'));
  }
}
