/** The part of noVNC that the page uses; the package has no types. */
declare module '@novnc/novnc' {
  export default class RFB extends EventTarget {
    constructor(target: HTMLElement, channel: WebSocket);
    focus(options?: FocusOptions): void;
    sendCtrlAltDel(): void;
  }
}
