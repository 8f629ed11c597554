/** Protocol routes of OpenID Connect: the CLI's device flow, and back-channel logout. */
import { z } from 'zod';
import { apiLimits } from '../../../contracts/api/requests.ts';
import { change } from '../../../contracts/api/resources.ts';
import { deviceCode, devicePoll } from '../../../contracts/api/sessions.ts';
import { endByProvider } from '../identity/end-sessions.ts';
import { httpOperation, type Operation } from '../operation.ts';

const open =
  { access: 'public', resource: 'cluster', bodyBytesMax: apiLimits.signInBytesMax } as const;

export const providerOperations: readonly Operation[] = [
  httpOperation({
    ...open, id: 'startDeviceFlow', route: 'POST /v1/oidc/device', output: deviceCode,
    summary: 'Get a code for the user to approve at the OIDC provider',
    run: ({ services, http }) =>
      services.identities.deviceFlows().begin(http.get('caller').address ?? ''),
  }),
  httpOperation({
    ...open, id: 'pollDeviceFlow', route: 'POST /v1/oidc/device/poll', output: devicePoll,
    summary: 'Ask whether the user has approved the code', input: { flow: z.string().max(100) },
    run: ({ services, http }, { flow }) => services.identities.pollDeviceFlow(http, flow),
  }),
  httpOperation({
    ...open, id: 'receiveLogout', route: 'POST /v1/oidc/logout', output: change,
    summary: 'Take the OIDC provider\'s back-channel logout', isLenient: true, isForm: true,
    input: { logout_token: z.string().max(16_384) },
    run: async ({ services, http }, { logout_token: token }) =>
      ({ changed: await endByProvider(services, token, http.get('caller').address) }),
  }),
];
