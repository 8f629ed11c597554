/** A VNC viewer for a VM's screen. */
import RFB from '@novnc/novnc';
import type { OpenDisplay } from './console-link.ts';

export const openDisplay: OpenDisplay = (element, onLeave) => {
  let viewer: RFB | undefined;
  element.addEventListener('keydown', (event) => {
    if (!event.ctrlKey || event.key !== ']') return;
    event.stopPropagation();
    onLeave();
  }, { capture: true });
  return {
    // A viewer removes itself when its socket closes.
    attach: (socket) => {
      const own = viewer = new RFB(element, socket);
      Object.assign(own, { scaleViewport: true, background: 'none' });
      own.addEventListener('connect', () => own.focus({ preventScroll: true }));
    },
    sendCtrlAltDel: () => viewer?.sendCtrlAltDel(),
    close: () => undefined,
  };
};
