/** Headless Chromium for tests of the web page. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { chromium, type Locator, type Page } from 'playwright-core';
import { expect } from 'vitest';
import { findProgram } from '../../infra/cluster/detect.ts';
import { installationRoot } from '../../lib/installation.ts';

export type Browser = Awaited<ReturnType<typeof openBrowser>>;

const [desktop, phone] = [{ width: 1_200, height: 700 }, { width: 390, height: 780 }];
const tabCountMax = 150;

async function violationsOf(page: Page): Promise<string[]> {
  if (await page.evaluate('typeof axe') === 'undefined') {
    await page.evaluate(readFileSync(join(installationRoot, 'node_modules/axe-core/axe.min.js'), 'utf8'));
  }
  return page.evaluate(`axe.run({ resultTypes: ['violations'] }).then(({ violations }) =>
    violations.map(({ id, nodes }) => id + ' at ' + nodes[0].html.slice(0, 120)))`);
}

const overflows = (page: Page): Promise<boolean> => page.evaluate(
  `[...document.querySelectorAll('html, dialog')].some((one) => one.scrollWidth > one.clientWidth)`);

/** What a user does. An open dialog hides the rest of the page. */
export function gesturesOn(page: Page) {
  const front = page.locator('dialog[open], body:not(:has(dialog[open]))');
  const control = (role: Parameters<Page['getByRole']>[0], name: string) =>
    front.getByRole(role, { name, exact: true });
  const tabTo = async (target: Locator): Promise<void> => {
    await target.waitFor();
    for (let count = 0; !await target.evaluate((one) => one.matches(':focus')); count += 1) {
      expect(count, `Tab does not reach ${String(target)}`).toBeLessThan(tabCountMax);
      await page.keyboard.press('Tab');
    }
  };
  return {
    control, tabTo,
    click: (role: 'link' | 'button', name: string) => control(role, name).click(),
    /** Like `click`, with Tab and Enter alone. */
    press: (role: 'link' | 'button', name: string) =>
      tabTo(control(role, name)).then(() => page.keyboard.press('Enter')),
    /** Fills in fields, choices and check boxes by their labels. */
    fill: async (values: Record<string, string | boolean>): Promise<void> => {
      for (const [label, value] of Object.entries(values)) {
        const field = front.getByLabel(label, { exact: true });
        if (typeof value === 'boolean') await field.setChecked(value);
        else if (await field.evaluate((one) => one.matches('select'))) await field.selectOption(value);
        else await field.fill(value);
      }
    },
    /** Clicks a dialog's button and waits until it closes. Fails with the refusal that it shows. */
    submit: async (name: string): Promise<void> => {
      await control('button', name).click();
      const refusal = page.locator('dialog form > [role=alert]');
      await refusal.or(page.locator('body:not(:has(dialog[open]))')).first().waitFor({ timeout: 180_000 });
      expect(await refusal.allTextContents()).toEqual([]);
    },
    row: (text: string | RegExp) => front.getByRole('row').filter({ hasText: text }),
    sees: (text: string | RegExp) => page.getByText(text).filter({ visible: true }).first().waitFor(),
    stateIs: (text: string) => page.locator('.heading').getByText(text, { exact: true }).waitFor(),
  };
}

/** Builds the page first, so call it before the API starts. */
export async function openBrowser({ checksAccessibility = false } = {}) {
  execFileSync(process.execPath, [join(installationRoot, 'web/build.mjs')]);
  const browser = await chromium.launch({
    executablePath: findProgram('chromium') ?? '',
    args: ['--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'],
  });
  const page = await browser.newPage({ viewport: desktop, reducedMotion: 'reduce', locale: 'en-GB' });
  page.setDefaultTimeout(60_000);
  const errors: string[] = [];
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('console', (line) => line.text().includes('Content Security Policy') && errors.push(line.text()));
  const folder = process.env['NOVACRON_SCREENSHOTS'];
  const onPhone = async (steps: () => Promise<unknown>): Promise<void> => {
    const before = page.viewportSize()!;
    await page.setViewportSize(phone);
    await steps().finally(() => page.setViewportSize(before));
  };
  const measure = async (name: string): Promise<void> => {
    if (await overflows(page)) errors.push(`${name} overflows`);
    if (folder !== undefined) await page.screenshot({ path: join(folder, `${name}.png`), fullPage: true });
  };
  /** Checks the view, and saves pictures of it if NOVACRON_SCREENSHOTS names a folder. */
  const look = async (name: string): Promise<void> => {
    await measure(name);
    if (!checksAccessibility) return;
    errors.push(...(await violationsOf(page)).map((violation) => `${name}: ${violation}`));
    await onPhone(() => measure(`${name}-phone`));
  };
  return {
    page, look, onPhone, ...gesturesOn(page), close: () => browser.close(),
    /** Like `look`. With NOVACRON_GUIDE_PICTURES=1, it also writes the picture that a guide shows. */
    illustrate: async (name: string): Promise<void> => {
      const path = join(installationRoot, `docs/images/web/${name}.png`);
      if (process.env['NOVACRON_GUIDE_PICTURES'] === '1') await page.screenshot({ path });
      await look(name);
    },
    /** After each test: no uncaught error, nothing that `look` found, and no blocked content. */
    check: async ({ name, result }: { name: string; result?: { state: string } }): Promise<void> => {
      if (result?.state === 'fail') {
        await measure(`failed-${name.slice(0, 20).replaceAll(/\W/g, '-')}`);
        await page.keyboard.press('Escape');
      }
      expect(errors.splice(0)).toEqual([]);
    },
  };
}
