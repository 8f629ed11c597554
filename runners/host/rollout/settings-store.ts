/** This host's settings from the ledger, kept on disk so that they also apply while it is away. */
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { Logger } from 'pino';
import { hostSettings, type HostSettings } from '../../../contracts/rollout/settings.ts';
import { readChecked, writeDurably } from '../../hypervisor/durable-file.ts';

export class SettingsStore {
  readonly #path: string;
  readonly #log: Logger;
  readonly #listeners: ((settings: HostSettings) => void)[] = [];
  readonly #delivered = Promise.withResolvers<void>();
  #current: HostSettings = {};
  #saved: Promise<void> = Promise.resolve();

  private constructor(path: string, log: Logger) {
    this.#path = path;
    this.#log = log;
  }

  /** A damaged file is ignored, because the next heartbeat replaces it. */
  static async open(stateDir: string, log: Logger): Promise<SettingsStore> {
    const store = new SettingsStore(join(stateDir, 'settings.json'), log);
    store.#current = await readChecked(store.#path, hostSettings).catch((error: unknown) => {
      log.warn({ error: String(error) }, 'the saved settings are ignored');
      return null;
    }) ?? {};
    return store;
  }

  get current(): HostSettings {
    return this.#current;
  }

  /** Resolves once the ledger has answered this process. */
  get delivered(): Promise<void> {
    return this.#delivered.promise;
  }

  onChange(listener: (settings: HostSettings) => void): void {
    this.#listeners.push(listener);
  }

  /** Applies settings at once and saves them in the background. The ledger omits empty ones. */
  take(settings: HostSettings = {}): void {
    this.#delivered.resolve();
    if (isDeepStrictEqual(settings, this.#current)) return;
    this.#current = settings;
    this.#log.info({ settings }, 'settings changed');
    this.#saved = this.#saved.then(() => writeDurably(this.#path, `${JSON.stringify(settings)}\n`))
      .catch((error: unknown) => this.#log.error({ error: String(error) }, 'settings not saved'));
    for (const listener of this.#listeners) listener(settings);
  }
}
