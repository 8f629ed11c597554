/** A VM's serial console or screen, and its logs. A console follows the VM to another host. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { endedMs, failureOf, refresh, url } from '../api.ts';
import { labelText } from '../format.ts';
import { useRead } from '../operations.ts';
import { connect, type Display } from '../parts/console-link.ts';
import { Card, Empty, Heading, Loaded, Problem } from '../parts/layout.tsx';
import type { Failure } from '../resources.ts';

/** Each is several times the size of the page, so it loads on demand. */
const displays =
  { console: () => import('../parts/terminal.ts'), screen: () => import('../parts/screen.ts') };

function DisplayPage({ id, kind }: { id: string; kind: keyof typeof displays }) {
  const vm = useRead('getVm', { vm: id }, 1_000);
  const [place, exit] = [useRef<HTMLDivElement>(null), useRef<HTMLAnchorElement>(null)];
  const [display, setDisplay] = useState<Display>();
  const [{ state, failure }, setLink] =
    useState<{ state: string; failure?: Failure }>({ state: 'connecting' });
  const [attempt, setAttempt] = useState(0);
  const onEnd = (error: unknown): void =>
    setLink({ state: 'disconnected', failure: failureOf(error) });
  useEffect(() => {
    displays[kind]().then(({ openDisplay }) => place.current
      && setDisplay(openDisplay(place.current, () => exit.current?.focus())), onEnd);
  }, []);
  useEffect(() => () => display?.close(), [display]);
  const { host, epoch } = vm.data ?? {};
  const isOff = vm.data?.state === 'stopped' || vm.data?.state === 'starting';
  useEffect(() => {
    if (host === undefined || display === undefined) return undefined;
    setLink({ state: 'connecting' });
    const onOpen = (): void => setLink({ state: 'connected' });
    return connect(display, { path: url`vms/${id}/${kind}`, host, onOpen, onEnd });
  }, [display, host, epoch, isOff, attempt]);
  return (
    <>
      <Heading title={`${labelText(kind)} of ${id}`} state={state}>
        {failure && <button onClick={() => setAttempt(attempt + 1)}>Reconnect</button>}
        {kind === 'screen' && state === 'connected'
          && <button onClick={() => display?.sendCtrlAltDel?.()}>Send Ctrl+Alt+Del</button>}
        <a ref={exit} class="button" href={url`#/vms/${id}`}>Show VM</a>
      </Heading>
      <Problem failure={vm.failure ?? failure} />
      <div class="screen"><div ref={place} /></div>
      <small>{host && `On ${host}. `}<kbd>Ctrl</kbd>+<kbd>]</kbd> leaves the {kind}.</small>
    </>
  );
}

export const ConsolePage = ({ id }: { id: string }) => <DisplayPage id={id} kind="console" />;
export const ScreenPage = ({ id }: { id: string }) => <DisplayPage id={id} kind="screen" />;

/** Escape sequences, and control characters other than tabs and line feeds. */
const terminalControls = /\x1b\[[0-?]*[ -/]*[@-~]|\x1b.|[^\P{Cc}\t\n]/gu;

function Log({ title, text }: { title: string; text: string }) {
  const log = useRef<HTMLPreElement>(null);
  useEffect(() => log.current?.scrollTo(0, log.current.scrollHeight), [text]);
  return (
    <Card title={title}>
      {text === '' ? <Empty>It is empty.</Empty>
        : <pre ref={log} tabIndex={0}>{text.replace(terminalControls, '')}</pre>}
    </Card>
  );
}

export const LogsPage = ({ id }: { id: string }) => (
  <>
    <Heading title={`Logs of ${id}`}>
      <button onClick={refresh}>Refresh</button>
      <a class="button" href={url`#/vms/${id}`}>Show VM</a>
    </Heading>
    <Loaded from={useRead('getVmLogs', { vm: id }, endedMs)}>
      {({ console, qemu }) =>
        <><Log title="Serial console" text={console} /><Log title="QEMU" text={qemu} /></>}
    </Loaded>
  </>
);
