/** Gives every control worker's directory the drill reports of all, through the database. */
import { mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { publicFileMode, replaceFile } from '../atomic-file.ts';
import { Database } from '../database/database.ts';
import { Follower } from '../database/follower.ts';
import { expiredReportFiles, isReportFile } from './report-files.ts';

/** The page is stored too, because another release would write it differently. */
const migrations =
  ['CREATE TABLE drill_files (name text PRIMARY KEY, content bytea NOT NULL, serial bigserial)'];

interface Settings {
  readonly dir: string;
  readonly databasePath: string;
  /** Null keeps all. */
  readonly keptDays: number | null;
  readonly log: Pick<Logger, 'info' | 'warn'>;
}

export class SharedReports {
  readonly #settings: Settings;
  readonly #database: Database;
  readonly #follower: Follower;
  /** Both sides at the start of the last complete round. */
  #seen = '';
  /** Not sent again when a worker with a shorter retention has deleted them. */
  #shared: ReadonlySet<string> = new Set();

  constructor(settings: Settings) {
    this.#settings = settings;
    this.#database = new Database(settings.databasePath, migrations);
    this.#follower = new Follower(
      { ...settings, subject: 'the drill archive', everyMs: 3_000, round: () => this.#round() });
  }

  /** Waits briefly for the exchange of new files. What it misses is exchanged later. */
  share(): Promise<void> {
    return this.#follower.catchUp(3_000);
  }

  close(): Promise<void> {
    this.#database.close();
    return this.#follower.stop();
  }

  async #round(): Promise<void> {
    const { dir, keptDays } = this.#settings;
    await mkdir(dir, { recursive: true });
    const files = await readdir(dir);
    const seen = JSON.stringify([files,
      await this.#database.read((query) => query('SELECT count(*), max(serial) FROM drill_files')),
    ]);
    if (seen === this.#seen) return;
    // Unlike a read, this lists no row that a failover could undo.
    const rows = await this.#database.write((query) =>
      query<{ name: string }>('SELECT name FROM drill_files'));
    if (rows.length === 0) this.#shared = new Set();
    const here = new Set(files.filter(isReportFile));
    const there = new Set(rows.map(({ name }) => name).filter(isReportFile));
    const all = new Set([...here, ...there]);
    const expired = keptDays === null ? [] : expiredReportFiles([...all], keptDays);
    for (const name of expired) all.delete(name);
    for (const name of all) {
      if (!here.has(name)) await this.#fetch(name);
      else if (!there.has(name) && !this.#shared.has(name)) await this.#send(name);
    }
    if (expired.length > 0) await this.#remove(expired);
    [this.#seen, this.#shared] = [seen, all];
  }

  async #fetch(name: string): Promise<void> {
    const [row] = await this.#database.read((query) =>
      query<{ content: Buffer }>('SELECT content FROM drill_files WHERE name = $1', [name]));
    const path = join(this.#settings.dir, name);
    if (row !== undefined) await replaceFile({ path, data: row.content, mode: publicFileMode });
  }

  async #send(name: string): Promise<void> {
    const content = await readFile(join(this.#settings.dir, name));
    await this.#database.write((query) =>
      query('INSERT INTO drill_files VALUES ($1, $2) ON CONFLICT DO NOTHING', [name, content]));
  }

  async #remove(names: readonly string[]): Promise<void> {
    await this.#database.write((query) =>
      query('DELETE FROM drill_files WHERE name = ANY($1)', [names]));
    for (const name of names) await rm(join(this.#settings.dir, name), { force: true });
  }
}
