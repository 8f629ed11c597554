/** The API server of a lab, on this machine's loopback. Only labs that need it start it. */
import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ApiCaller } from '../client/api/api-caller.ts';
import type { OperatorConfig } from '../client/operator-config.ts';
import { scriptPath } from '../lib/installation.ts';
import { freePort } from '../runners/free-port.ts';
import type { LabServices } from './compose.ts';
import type { Lab } from './lab.ts';
import { loopback } from './port-forwards.ts';
import { unitEnvironment } from './unit-environment.ts';

export interface LabApi {
  readonly url: string;
  /** An admin's token, for this lab only. */
  readonly token: string;
  /** The page, signed in with that token. */
  readonly webUrl: string;
  /** Temporal's UI through the API server; null without a UI. */
  readonly temporalUiUrl: string | null;
}

/** A link that signs in and then opens `url`. */
export const signedIn = ({ webUrl }: LabApi, url: string): string =>
  `${webUrl}&next=${encodeURIComponent(url)}`;

/**
 * Starts the server unless it runs, and names it in the lab's operator configuration. `settings`
 * are further keys of its configuration; `copyTo` gets a copy of the operator's.
 */
export async function startApi(
  lab: Lab, { operatorConfigPath, uiUrl }: Pick<LabServices, 'operatorConfigPath' | 'uiUrl'>,
  { settings = {}, copyTo, environment }: {
    readonly settings?: object; readonly copyTo?: string;
    readonly environment?: Readonly<Record<string, string>>;
  } = {},
): Promise<LabApi> {
  const known = lab.notes['api'] as LabApi | undefined;
  if (known !== undefined && lab.isRunning('api')) return known;
  const port = known === undefined ? await freePort() : Number(new URL(known.url).port);
  const url = `http://${loopback}:${port}`;
  const uiPort = (lab.notes['apiUiPort'] as number | undefined) ?? await freePort();
  lab.note('apiUiPort', uiPort);
  const ownUiUrl = uiUrl && `http://${loopback}:${uiPort}`;
  const before = JSON.parse(readFileSync(operatorConfigPath, 'utf8')) as OperatorConfig;
  const operator = { ...before, temporal: { ...before.temporal, uiUrl: ownUiUrl }, api: { url } };
  lab.writeConfig('operator', operator);
  if (copyTo !== undefined) copyFileSync(operatorConfigPath, copyTo);
  const config = lab.writeConfig('api', {
    operatorConfigPath, stateDir: join(lab.directories.data, 'api'),
    listen: { address: loopback, port },
    temporalUi: uiUrl && { listen: { address: loopback, port: uiPort }, upstream: uiUrl },
    ...settings,
  });
  await lab.start({
    name: 'api', namespace: null, ready: 'line',
    command: [process.execPath, scriptPath('runners/api/main.ts'), '--config', config],
    environment: { ...unitEnvironment('api'), ...environment },
  });
  if (known !== undefined) return known;
  const { secret: token } = await new ApiCaller(operator).call<{ secret: string }>(
    'POST /v1/tokens', { name: `lab-${process.pid}`, role: 'admin' });
  const webUrl = `${url}/#token=${token}`;
  const api = { url, token, webUrl, temporalUiUrl: ownUiUrl };
  lab.note('api', api);
  return api;
}
