/** A terminal emulator for a VM's serial console. */
import { FitAddon } from '@xterm/addon-fit';
import { Terminal } from '@xterm/xterm';
import type { OpenDisplay } from './console-link.ts';

export const openDisplay: OpenDisplay = (element, onLeave) => {
  const terminal = new Terminal(
    { fontSize: 14, scrollback: 5_000, theme: { background: '#11151c' } });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(element);
  const resizes = new ResizeObserver(() => fit.fit());
  resizes.observe(element);
  let last: { readonly socket: WebSocket; readonly host: string | null } | undefined;
  terminal.onData((text) => {
    if (text === '\x1d') onLeave();
    else if (last?.socket.readyState === WebSocket.OPEN) last.socket.send(text);
  });
  terminal.focus();
  return {
    attach: (socket, host) => {
      // Each host begins with its log, which after a migration continues the previous host's.
      if (host === last?.host) terminal.reset();
      last = { socket, host };
      socket.addEventListener('message',
        ({ data }) => terminal.write(new Uint8Array(data as ArrayBuffer)));
    },
    close: () => {
      resizes.disconnect();
      terminal.dispose();
    },
  };
};
