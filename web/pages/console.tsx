/** A VM's serial console. It follows the VM to another host. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { failureOf, url, useResource } from '../api.ts';
import { Heading, Problem } from '../parts/layout.tsx';
import type { ConsoleTerminal } from '../parts/terminal.ts';
import type { Failure, Vm } from '../resources.ts';

export function ConsolePage({ id }: { id: string }) {
  const vm = useResource<Vm>(url`vms/${id}`, 1_000);
  const [screen, exit] = [useRef<HTMLDivElement>(null), useRef<HTMLAnchorElement>(null)];
  const [terminal, setTerminal] = useState<ConsoleTerminal>();
  const [{ state, failure }, setLink] =
    useState<{ state: string; failure?: Failure }>({ state: 'connecting' });
  const [attempt, setAttempt] = useState(0);
  const onEnd = (error: unknown): void =>
    setLink({ state: 'disconnected', failure: failureOf(error) });
  useEffect(() => {
    // The terminal emulator is several times the size of the page.
    import('../parts/terminal.ts').then(({ openTerminal }) => screen.current
      && setTerminal(openTerminal(screen.current, () => exit.current?.focus())), onEnd);
  }, []);
  useEffect(() => terminal?.close, [terminal]);
  const host = vm.data?.host;
  const isOff = vm.data?.state === 'stopped' || vm.data?.state === 'starting';
  useEffect(() => {
    if (host === undefined) return undefined;
    setLink({ state: 'connecting' });
    const onOpen = (): void => setLink({ state: 'connected' });
    return terminal?.connect({ vm: id, host, onOpen, onEnd });
  }, [terminal, host, isOff, attempt]);
  return (
    <>
      <Heading title={`Console of ${id}`} state={state}>
        {failure && <button onClick={() => setAttempt(attempt + 1)}>Reconnect</button>}
        <a ref={exit} class="button" href={url`#/vms/${id}`}>Show VM</a>
      </Heading>
      <Problem failure={vm.failure ?? failure} />
      <div class="screen"><div ref={screen} /></div>
      <small>{host && `On ${host}. `}<kbd>Ctrl</kbd>+<kbd>]</kbd> leaves the terminal.</small>
    </>
  );
}
