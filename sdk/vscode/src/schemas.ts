/** The bundled schemas, and which of them a YAML file has. */
import { readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { languages, RelativePattern, workspace, type TextDocument } from 'vscode';

interface ApplySchema {
  readonly definitions: { document: { properties: { kind: { enum: string[] } } } };
}

export class Schemas {
  readonly texts: ReadonlyMap<string, string>;
  readonly #kindLine: RegExp;

  constructor(folder: string) {
    this.texts = new Map(readdirSync(folder)
      .map((file) => [basename(file, '.json'), readFileSync(join(folder, file), 'utf8')]));
    const { document } = (JSON.parse(this.texts.get('apply')!) as ApplySchema).definitions;
    const kinds = document.properties.kind.enum.join('|');
    // A key of a document, or of an item in a list of them.
    const start = String.raw`(- +)?(&\S+ +)?(\{ *)?|-( .*)?\r?\n(  .*\r?\n)*?  `;
    this.#kindLine = new RegExp(`^(${start})kind: *["']?(${kinds})\\b`, 'm');
  }

  nameFor(document: TextDocument): string | undefined {
    if (document.languageId !== 'yaml') return undefined;
    const folder = workspace.getWorkspaceFolder(document.uri);
    const matches = (glob: string): boolean =>
      languages.match({ pattern: folder ? new RelativePattern(folder, glob) : glob }, document) > 0;
    const patterns = workspace.getConfiguration('novacron', document).get('schemas', {});
    const [, name] = Object.entries<string>(patterns).findLast(([glob]) => matches(glob)) ?? [];
    if (name !== undefined) return this.texts.has(name) ? name : undefined;
    const text = document.getText();
    // Kubernetes has kinds of the same names.
    return this.#kindLine.test(text) && !/^[- ]{0,2}apiVersion:/m.test(text) ? 'apply' : undefined;
  }
}
