/** The web page in Chromium, signed in as an admin to the API of a real lab. */
import { afterAll, afterEach, beforeAll } from 'vitest';
import { startApi, type LabApi } from '../../../../lab/api.ts';
import { sender } from '../../../api/requests.ts';
import { openBrowser, type Browser } from '../../../support/browser.ts';
import { describeWith, missingForLab, missingPrograms } from '../../../support/lab-needs.ts';
import { stageMsMax } from '../../../support/move-stage.ts';
import { RestoreStage } from '../../../support/restore-stage.ts';

interface Wish {
  /** Default: one host with the repository `offsite`, and no VM. */
  readonly raise?: () => Promise<RestoreStage>;
  /** Further keys of the API's configuration. */
  readonly settings?: object;
}

function helpersOf(lab: RestoreStage, api: LabApi, browser: Browser) {
  const send = sender(api.url, api.token);
  let tokenCount = 0;
  return {
    ...browser, lab, api, send,
    open: (fragment: string) => browser.page.goto(`${api.url}/#/${fragment}`),
    newToken: async (role: string, project?: string): Promise<string> =>
      (await send('POST /v1/tokens', { name: `${role}-${tokenCount += 1}`, role, project })).body.secret,
    /** Default: as the admin. */
    signIn: async (token = api.token): Promise<void> => {
      await browser.page.goto('about:blank');
      await browser.page.goto(`${api.url}/#token=${token}`);
      await browser.sees('Sign out');
    },
  };
}

export type Web = ReturnType<typeof helpersOf>;

/** `web` is filled before the first hook or case of `body` runs. */
export function describePage(name: string, wish: Wish, body: (web: Web) => void): void {
  const { raise = () => RestoreStage.raise(1), settings = {} } = wish;
  describeWith(name, [...missingForLab(), ...missingPrograms('chromium')], () => {
    const web = {} as Web;
    let browser: Browser | undefined;
    let lab: RestoreStage | undefined;
    beforeAll(async () => {
      browser = await openBrowser({ checksAccessibility: true });
      lab = await raise();
      const api = await startApi(lab.stage.lab, lab.stage.services, { settings });
      await Object.assign(web, helpersOf(lab, api, browser)).signIn();
    }, stageMsMax);
    afterEach(({ task }) => web.check(task));
    afterAll(async () => {
      await browser?.close();
      await lab?.lower();
    });
    body(web);
  });
}
