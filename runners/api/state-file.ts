/** Named records in one JSON file. A change is visible only once it is on disk. */
import { existsSync, readFileSync } from 'node:fs';
import { secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';

export class StateFile<Value> {
  readonly #path: string;
  #records: ReadonlyMap<string, Value>;
  #writing: Promise<unknown> = Promise.resolve();

  constructor(path: string) {
    this.#path = path;
    this.#records = new Map(existsSync(path)
      ? Object.entries(JSON.parse(readFileSync(path, 'utf8')) as Record<string, Value>) : []);
  }

  get records(): ReadonlyMap<string, Value> {
    return this.#records;
  }

  /** Applies `edit` to a copy and stores it. Edits run one at a time. */
  update<Result>(edit: (records: Map<string, Value>) => Result): Promise<Result> {
    const updated = this.#writing.then(async () => {
      const records = new Map(this.#records);
      const result = edit(records);
      const data = `${JSON.stringify(Object.fromEntries(records), null, 1)}\n`;
      await writeFileAtomically({ path: this.#path, data, mode: secretFileMode });
      this.#records = records;
      return result;
    });
    this.#writing = updated.catch(() => undefined);
    return updated;
  }
}
