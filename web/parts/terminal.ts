/** A terminal emulator, and its WebSocket to a VM's serial console. */
import { FitAddon } from '@xterm/addon-fit';
import { Terminal } from '@xterm/xterm';
import { request, url } from '../api.ts';

interface Link {
  readonly vm: string;
  readonly host: string | null;
  readonly onOpen: () => void;
  readonly onEnd: (error: unknown) => void;
}

export interface ConsoleTerminal {
  /** Returns the function that disconnects. */
  connect(link: Link): () => void;
  close(): void;
}

/** Ctrl-] calls `onLeave`, because the terminal takes the Tab key. */
export function openTerminal(element: HTMLElement, onLeave: () => void): ConsoleTerminal {
  const terminal = new Terminal(
    { fontSize: 14, scrollback: 5_000, theme: { background: '#11151c' } });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(element);
  const resizes = new ResizeObserver(() => fit.fit());
  resizes.observe(element);
  let socket: WebSocket | undefined;
  let lastHost: string | null = null;
  terminal.onData((text) => {
    if (text === '\x1d') onLeave();
    else if (socket?.readyState === WebSocket.OPEN) socket.send(text);
  });
  const open = async ({ vm, host, onOpen, onEnd }: Link, signal: AbortSignal): Promise<void> => {
    const { ticket } = await request<{ ticket: string }>('POST', url`vms/${vm}/console`, {});
    if (signal.aborted) return;
    // Each host begins with its log, which after a migration continues the previous host's.
    if (host === lastHost) terminal.reset();
    lastHost = host;
    socket = new WebSocket(url`v1/console?ticket=${ticket}`);
    socket.binaryType = 'arraybuffer';
    socket.addEventListener('open', onOpen, { signal });
    socket.addEventListener('message',
      ({ data }) => terminal.write(new Uint8Array(data as ArrayBuffer)), { signal });
    socket.addEventListener('close',
      ({ reason }) => onEnd(new Error(reason || 'The connection was lost')), { signal });
  };
  terminal.focus();
  return {
    connect: (link) => {
      const left = new AbortController();
      open(link, left.signal).catch((error: unknown) => left.signal.aborted || link.onEnd(error));
      return () => {
        left.abort();
        socket?.close();
      };
    },
    close: () => {
      resizes.disconnect();
      terminal.dispose();
    },
  };
}
