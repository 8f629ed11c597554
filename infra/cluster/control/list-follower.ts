/** Keeps a machine's copies of the list of control machines current, within the renewal service. */
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { z } from 'zod';
import { openLedger } from '../../../client/ledger/client.ts';
import { listedMachines } from '../../../client/ledger/listed-machines.ts';
import { ledgerField, pathField, tlsField } from '../../../contracts/input/fields.ts';
import type { ControlMachines } from '../../../contracts/ledger/control-machines.ts';
import { isOlder, usableCopy } from '../../../lib/control-plane/machine-list.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { fetchMachineList } from '../../../lib/pki/authority-client.ts';
import { openRevocationList } from '../../../lib/pki/revocation.ts';
import type { EndpointAddress } from '../../../lib/rpc/authority-wire.ts';
import { configPath, layoutOf, type Layout } from '../machine.ts';
import { storeMachineList } from './machine-list.ts';

/** There may be thousands of edge hosts, on metered links. They keep no connection for this. */
const everyMs = { control: 1_000, host: 5_000, edge: 300_000 } as const;

const hostKeys = z.object({
  name: z.string(), ledger: ledgerField, tls: tlsField, revokedPath: pathField,
  edge: z.unknown().optional(),
});
type HostKeys = z.infer<typeof hostKeys>;

export class ListFollower {
  readonly #layout: Layout;
  readonly #authority: EndpointAddress;
  #ledger: Awaited<ReturnType<typeof openLedger>> | null = null;
  #host: HostKeys | null = null;

  constructor(etc: string, authority: EndpointAddress) {
    this.#layout = { ...layoutOf(null), etc };
    this.#authority = authority;
  }

  get #kind(): keyof typeof everyMs {
    if (this.#host?.edge) return 'edge';
    const machines = usableCopy(this.#layout.etc)?.machines ?? [];
    return machines.some(({ name }) => name === this.#host?.name) ? 'control' : 'host';
  }

  /** Returns at once on a machine that was set up by hand, and otherwise never. */
  async run(log: Pick<Logger, 'warn'>): Promise<void> {
    if (!existsSync(configPath(this.#layout, 'machine'))) return;
    for (let lastReason = ''; ; await sleep(everyMs[this.#kind] * (0.8 + Math.random() / 5))) {
      const reason = await this.update().then(() => '', (error: Error) => error.message);
      if (reason !== '' && reason !== lastReason) {
        log.warn({ reason }, 'the list of control machines could not be updated; will retry');
      }
      lastReason = reason;
    }
  }

  async update(): Promise<void> {
    const host = readConfigFile({ path: configPath(this.#layout, 'host'), schema: hostKeys });
    this.#host = host;
    const { list, isCurrent } = await this.#ask(host);
    if (list === null) return;
    const own = usableCopy(this.#layout.etc);
    // A host follows a restored ledger back. On a control machine, a command may be ahead of it.
    const mayGoBack = isCurrent && this.#kind !== 'control';
    if (own === null || mayGoBack || !isOlder(list, own)) {
      await storeMachineList(this.#layout, list);
    }
  }

  async #ask(
    { ledger, tls, revokedPath: path, edge }: HostKeys,
  ): Promise<{ readonly list: ControlMachines | null; readonly isCurrent: boolean }> {
    try {
      this.#ledger ??= await openLedger(
        { ...ledger, tls, revoked: openRevocationList({ path, caPath: tls.caPath }) });
      const list = await listedMachines(this.#ledger);
      if (edge) await this.close();
      return { list, isCurrent: true };
    } catch (error) {
      await this.close();
      // The leader may be a machine that this one has not heard of, but every authority listens.
      const list = await fetchMachineList({ endpoint: this.#authority, material: tls })
        .catch(() => Promise.reject(error as Error));
      return { list, isCurrent: false };
    }
  }

  async close(): Promise<void> {
    await this.#ledger?.close();
    this.#ledger = null;
  }
}
