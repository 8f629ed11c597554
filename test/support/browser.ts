/** Headless Chromium for tests of the web page. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { chromium } from 'playwright-core';
import { expect } from 'vitest';
import { findProgram } from '../../infra/cluster/detect.ts';
import { installationRoot } from '../../lib/installation.ts';

export type Browser = Awaited<ReturnType<typeof openBrowser>>;

/** Builds the page first, so call it before the API starts. */
export async function openBrowser() {
  execFileSync(process.execPath, [join(installationRoot, 'web/build.mjs')]);
  const browser = await chromium.launch({
    executablePath: findProgram('chromium') ?? '',
    args: ['--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
  });
  const page = await browser.newPage(
    { viewport: { width: 1_120, height: 640 }, reducedMotion: 'reduce', locale: 'en-GB' });
  page.setDefaultTimeout(60_000);
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('console', (line) => line.text().includes('Content Security Policy') && errors.push(line.text()));
  const folder = process.env['NOVACRON_SCREENSHOTS'];
  /** Checks that nothing overflows, and saves a picture if NOVACRON_SCREENSHOTS names a folder. */
  const look = async (name: string): Promise<void> => {
    if (await page.evaluate('document.documentElement.scrollWidth > innerWidth')) errors.push(`${name} overflows`);
    if (folder !== undefined) await page.screenshot({ path: join(folder, `${name}.png`), fullPage: true });
  };
  return {
    page, look, close: () => browser.close(),
    click: (role: 'link' | 'button', name: string) => page.getByRole(role, { name, exact: true }).click(),
    sees: (text: string | RegExp) => page.getByText(text).first().waitFor(),
    stateIs: (text: string) => page.locator('.heading').getByText(text, { exact: true }).waitFor(),
    /** After each test: no uncaught error, overflow or violation of the content security policy. */
    check: async ({ name, result }: { name: string; result?: { state: string } }): Promise<void> => {
      if (result?.state === 'fail') await look(`failed-${name.slice(0, 12).replaceAll(' ', '-')}`);
      expect(errors.splice(0)).toEqual([]);
    },
  };
}
