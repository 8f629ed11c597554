/** Moves what a restore or an adoption replaces into a directory of its own. Nothing is deleted. */
import { existsSync, mkdirSync, readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { localStore } from '../backup/settings.ts';
import { credentialsDir } from '../config-files.ts';
import { run } from '../detect.ts';
import { configPath } from '../machine.ts';
import type { Layout } from '../machine.ts';

/** The configuration files of the first machine's services. */
export const controlConfigs = ['authority', 'ledger', 'temporal', 'temporal-front', 'control',
  'operator', 'api-operator', 'api'] as const;
const controlRoles = ['ledger', 'control', 'temporal', 'operator', 'api', 'database'] as const;
const controlStates = ['authority', 'ledger', 'temporal', 'control', 'api', 'database'] as const;

export class SetAside {
  readonly dir: string;
  readonly #layout: Layout;

  constructor(layout: Layout) {
    const time = new Date().toISOString().replace(/[-:]/g, '');
    this.dir = join(localStore(layout).directory, `replaced-${time}`);
    this.#layout = layout;
  }

  async move(part: string, paths: readonly string[]): Promise<void> {
    const present = paths.filter((path) => existsSync(path));
    if (present.length === 0) return;
    mkdirSync(join(this.dir, part), { recursive: true, mode: 0o700 });
    await run('mv', '--target-directory', join(this.dir, part), '--', ...present);
  }

  /**
   * The configuration goes first, so that a reboot cannot start a service without its state. The
   * state directories stay, because each may be a mount point.
   */
  async controlPlane(): Promise<void> {
    const layout = this.#layout;
    await this.move('etc', [
      ...[...controlConfigs, 'renewal', 'promotion', 'database', 'database-secrets']
        .map((name) => configPath(layout, name)),
      ...controlRoles.map((role) => credentialsDir(layout, role))]);
    for (const part of controlStates) {
      const dir = layout.state(part);
      await this.move(part, (existsSync(dir) ? readdirSync(dir) : [])
        .map((name) => join(dir, name)).filter((path) => basename(path) !== 'lost+found'));
    }
  }
}
