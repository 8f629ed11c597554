/** A real VS Code (code-server) with the built extension, on loopback, and a user's gestures in it. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Page } from 'playwright-core';
import type { Lab } from '../../lab/lab.ts';
import { installationRoot } from '../../lib/installation.ts';
import { retryOnError } from '../../lib/poll.ts';
import { freePort } from '../../runners/free-port.ts';
import { succeed, tool } from './integration-tools.ts';

const settings = {
  'telemetry.telemetryLevel': 'off', 'extensions.autoCheckUpdates': false, 'extensions.autoUpdate': false,
  'json.schemaDownload.enable': false, 'chat.disableAIFeatures': true, 'git.enabled': false,
  'workbench.startupEditor': 'none', 'workbench.secondarySideBar.defaultVisibility': 'hidden',
  'security.workspace.trust.startupPrompt': 'never', 'files.autoSave': 'off', 'editor.wordBasedSuggestions': 'off',
};

/** Opens a folder with these files, which is not trusted yet. */
export async function openEditor(lab: Lab, page: Page, files: Record<string, string>) {
  const home = join(lab.directories.data, 'editor');
  const address = `127.0.0.1:${await freePort()}`;
  const folder = join(home, 'shop');
  const write = (name: string, text: string): void => {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  };
  for (const [name, text] of Object.entries(files)) write(name, text);
  write('../data/User/settings.json', JSON.stringify(settings));
  const environment = { HOME: home, EXTENSIONS_GALLERY: '{}', PATH: `${tool('code-server', '')}:${process.env['PATH']}` };
  const command = [tool('code-server'), '--user-data-dir', `${home}/data`, '--extensions-dir', `${home}/extensions`,
    '--disable-telemetry', '--disable-update-check'];
  await succeed([...command, '--install-extension', join(installationRoot, 'build/novacron.vsix')], { env: environment });
  // It gives up if its own child needs more than 10 s to start.
  await lab.start({ name: 'editor', namespace: null, isRaised: true, ready: 'none', environment,
    command: [...command, '--auth', 'none', '--disable-proxy', '--bind-addr', address] });
  await retryOnError(() => fetch(`http://${address}/healthz`), { timeoutMs: 300_000, intervalMs: 1_000 });
  await page.goto(`http://${address}/?folder=${folder}`, { waitUntil: 'commit' });

  const part = (selector: string, hasText: string | RegExp) => page.locator(selector, { hasText }).filter({ visible: true }).first();
  const input = page.locator('.quick-input-box input');
  const pick = (label: string | RegExp) => part('.quick-input-list .monaco-list-row', label).click();
  const search = async (text: string, label: string): Promise<void> => {
    await page.keyboard.press('F1');
    await input.fill(text);
    await pick(label);
  };
  await page.locator('.activitybar').getByRole('tab', { name: 'NovaCron' }).waitFor();
  return {
    home, part, pick,
    run: (title: string) => search(`>${title}`, title),
    open: async (name: string): Promise<void> => {
      await search(name, name);
      await page.locator(`.monaco-editor.focused[data-uri$="${name}"]`).waitFor();
    },
    answer: async (question: string, text: string): Promise<void> => {
      await part('.quick-input-widget', question).waitFor();
      await input.fill(text);
      await input.press('Enter');
    },
    notice: (text: string | RegExp) => part('.notification-list-item', text),
  };
}
