/** Reads the files that diff and apply send. */
import { FileType, Uri, window, workspace } from 'vscode';
import type { Schemas } from '../../typescript/dist/index.js';

export type TextFile = Schemas['TextFile'];

/** The API's limit, checked early because a folder may be chosen by mistake. */
const bytesMax = 16 << 20;

/** A link could lead to any file of this computer, and leaving it out would hide its documents. */
async function* filesUnder(uri: Uri): AsyncGenerator<{ uri: Uri; size: number }> {
  const { type, size } = await workspace.fs.stat(uri);
  if ((type & FileType.Directory) === 0) return yield { uri, size };
  const entries = await workspace.fs.readDirectory(uri);
  for (const [name, kind] of entries.sort(([a], [b]) => a.localeCompare(b))) {
    if (name.startsWith('.') || !(kind & FileType.Directory || /\.(ya?ml|json)$/i.test(name))) {
      continue;
    }
    const entry = Uri.joinPath(uri, name);
    if (kind & FileType.SymbolicLink) {
      throw new Error(`${entry.fsPath} is a symbolic link: choose the files one by one`);
    }
    yield* filesUnder(entry);
  }
}

async function textOf(uri: Uri): Promise<string> {
  const unsaved = workspace.textDocuments
    .find((one) => one.isDirty && one.uri.toString() === uri.toString());
  if (unsaved !== undefined) return unsaved.getText();
  const bytes = await workspace.fs.readFile(uri);
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw new Error(`${uri.fsPath} is not encoded as UTF-8; save it as UTF-8`);
  }
}

/** The chosen files and folders, or else the open file, with their unsaved changes. */
export async function readFiles(chosen: readonly Uri[]): Promise<TextFile[]> {
  if (!workspace.isTrusted) throw new Error('Trust this workspace before you send its files');
  if (chosen.length === 0) {
    const document = window.activeTextEditor?.document;
    if (document === undefined || !/^(yaml|jsonc?)$/.test(document.languageId)) {
      throw new Error('Open a YAML file, or right-click a folder in the Explorer');
    }
    return [{ path: workspace.asRelativePath(document.uri), text: document.getText() }];
  }
  const files = new Map<string, TextFile>();
  let bytes = 0;
  for (const root of chosen) {
    for await (const { uri, size } of filesUnder(root)) {
      if ((bytes += size) > bytesMax) throw new Error('The files have more than 16 MiB together');
      files.set(uri.toString(), { path: workspace.asRelativePath(uri), text: await textOf(uri) });
    }
  }
  if (files.size === 0) throw new Error('The folder has no YAML or JSON file');
  return [...files.values()];
}
