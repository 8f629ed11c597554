/** The CLI's half of the device flow. The API server talks to the provider. */
import { callApi } from '../../client/api/api-caller.ts';
import { failureOfError } from '../../client/failure-of-error.ts';
import { deviceCode, devicePoll } from '../../contracts/api/sessions.ts';
import type { DeviceCode } from '../../contracts/api/sessions.ts';
import { explained } from './login.ts';
import type { Server } from './login.ts';

const lostPollCountMax = 3;

const ask = <Result>(server: Server, route: string, body?: object): Promise<Result> =>
  callApi(server, { route, token: '', body });

export async function offersDeviceFlow(server: Server): Promise<boolean> {
  const offer = await ask<{ hasDeviceFlow?: boolean }>(server, 'GET /v1/sign-in').catch(explained);
  return offer.hasDeviceFlow === true;
}

export async function startDeviceFlow(server: Server): Promise<DeviceCode> {
  return deviceCode.parse(await ask(server, 'POST /v1/oidc/device').catch(explained));
}

/** Returns the token for a login. The server ends the wait when the code expires. */
export async function awaitApproval(
  server: Server, code: DeviceCode, sleep: (ms: number) => Promise<unknown>,
): Promise<string> {
  let { waitMs } = code;
  let lostCount = 0;
  for (;;) {
    await sleep(waitMs);
    try {
      const poll =
        devicePoll.parse(await ask(server, 'POST /v1/oidc/device/poll', { flow: code.flow }));
      if (poll.token !== undefined) return poll.token;
      waitMs = poll.waitMs ?? waitMs;
      lostCount = 0;
    } catch (error) {
      lostCount += 1;
      const isLost = ['api/unreachable', 'api/rate'].includes(failureOfError(error).code);
      if (!isLost || lostCount > lostPollCountMax) explained(error);
      waitMs = code.waitMs * 2 ** lostCount;
    }
  }
}
