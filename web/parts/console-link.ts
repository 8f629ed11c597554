/** The WebSocket between a terminal or a screen and a VM. */
import { request, url } from '../api.ts';

export interface Display {
  /** Takes over a new socket. `host` is where the VM runs now. */
  attach(socket: WebSocket, host: string | null): void;
  sendCtrlAltDel?(): void;
  close(): void;
}

/** `onLeave` is called at Ctrl-], because a display takes the Tab key. */
export type OpenDisplay = (element: HTMLElement, onLeave: () => void) => Display;

interface Link {
  readonly path: string;
  readonly host: string | null;
  readonly onOpen: () => void;
  readonly onEnd: (error: unknown) => void;
}

/** Returns the function that disconnects. */
export function connect(display: Display, { path, host, onOpen, onEnd }: Link): () => void {
  const left = new AbortController();
  const { signal } = left;
  request<{ ticket: string }>('POST', path, {}).then(({ ticket }) => {
    if (signal.aborted) return;
    const socket = new WebSocket(url`v1/console?ticket=${ticket}`);
    socket.binaryType = 'arraybuffer';
    socket.addEventListener('open', onOpen, { signal });
    socket.addEventListener('close',
      ({ reason }) => onEnd(new Error(reason || 'The connection was lost')), { signal });
    signal.addEventListener('abort', () => socket.close());
    display.attach(socket, host);
  }).catch((error: unknown) => signal.aborted || onEnd(error));
  return () => left.abort();
}
