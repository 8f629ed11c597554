/** Tickets for the WebSockets of consoles. */
import { z } from 'zod';
import { openConsole } from '../../../client/console/open-console.ts';
import { readEntry } from '../../../client/vms.ts';
import { httpOperation, type Operation } from '../operation.ts';

const consoles = [
  ['openConsole', 'console', 'the serial console', { history: true }],
  ['openScreen', 'screen', 'the screen, which speaks VNC', { screen: true }],
] as const;

export const consoleOperations: readonly Operation[] = consoles.map(([id, name, what, options]) =>
  httpOperation({
    id, route: `POST /v1/vms/{vm}/${name}`, access: 'operate', inProjects: true, resource: 'vm',
    summary: `Open ${what}: connect a WebSocket to /v1/console?ticket=… within 10 s`,
    cli: ['vm console'], output: z.object({ ticket: z.string() }),
    run: async (call, { vm }) => {
      const { stream } = await openConsole(call, vm, options);
      // The host has opened it by name, which may have passed to another VM meanwhile.
      await readEntry(call, vm).catch((error: unknown) => {
        stream.destroy();
        throw error;
      });
      const { consoles: open, identities } = call.services;
      const verify = () => identities.ofRequest(call.http);
      return { ticket: open.issueTicket({ name: `${vm} ${name}`, stream, verify }) };
    },
  }));
