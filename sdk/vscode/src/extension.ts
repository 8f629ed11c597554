/** Registers the extension's parts and commands (docs/guides/editors.md). */
import { commands, type ExtensionContext, type Uri } from 'vscode';
import { apply, diff, providePlan } from './apply.ts';
import { signIn, signOut, storedConnection, type Connection } from './connection.ts';
import { readFiles } from './files.ts';
import { showFailure } from './messages.ts';
import { migrate } from './migrate.ts';
import { Schemas } from './schemas.ts';
import { showTree, type Row } from './tree.ts';
import { supportYaml } from './yaml.ts';

export function activate(context: ExtensionContext): void {
  const { secrets } = context;
  const tree = showTree(() => storedConnection(secrets));
  async function followSecret(): Promise<void> {
    const isConnected = await storedConnection(secrets) !== undefined;
    await commands.executeCommand('setContext', 'novacron.connected', isConnected);
    tree.refresh();
  }
  async function connected(): Promise<Connection> {
    const connection = await storedConnection(secrets);
    if (connection === undefined) throw new Error('First run "NovaCron: Connect to a Cluster"');
    return connection;
  }
  // The Explorer passes the clicked entry, and then all selected ones.
  const withFiles = (run: typeof diff | typeof apply) => async (_?: Uri, chosen: Uri[] = []) => {
    const files = await readFiles(chosen);
    await run(await connected(), files);
  };
  const actions: Record<string, (...args: never[]) => Promise<void>> = {
    connect: () => signIn(secrets), disconnect: async () => signOut(secrets),
    refresh: async () => tree.refresh(), diff: withFiles(diff),
    apply: (...args) => withFiles(apply)(...args).finally(tree.refresh),
    migrate: async (row?: Row) => migrate(await connected(), row?.vm).finally(tree.refresh),
  };
  context.subscriptions.push(
    tree, providePlan(), supportYaml(new Schemas(context.asAbsolutePath('dist/schemas'))),
    secrets.onDidChange(followSecret),
    ...Object.entries(actions).map(([name, run]) => commands.registerCommand(`novacron.${name}`,
      (...args: never[]) => run(...args).catch(showFailure))),
  );
  followSecret().catch(showFailure);
}
