/** What surrounds every page of a user who has signed in. */
import { useContext, useEffect, useErrorBoundary, useState } from 'preact/hooks';
import { events, failureOf, request, Session } from './api.ts';
import { useMay } from './operations.ts';
import { SearchBox, SearchPage } from './pages/search.tsx';
import { Action } from './parts/actions.tsx';
import { Empty, Heading, Problem, type Parent } from './parts/layout.tsx';
import type { Failure } from './resources.ts';
import { groups, type Section } from './routes.ts';

function ErrorBoundary({ children }: Parent) {
  const [error] = useErrorBoundary();
  return error ? <Problem failure={failureOf(error)}>This page could not be shown.</Problem>
    : <>{children}</>;
}

function Page({ section, path, id }: { section: Section | undefined; path: string; id: string }) {
  if (path === 'search') return <SearchPage words={decodeURIComponent(id)} />;
  if (section !== undefined && id === '') return <section.List />;
  const Detail = section?.paths?.[path];
  return Detail ? <Detail id={decodeURIComponent(id)} />
    : <><Heading title="Not found" /><Empty>There is no such page.</Empty></>;
}

const noRole = (detail: string): Failure => ({
  code: '', message: 'You have no role', detail,
  remedy: 'Show this to an admin, and sign in again afterwards.',
});

/** They stay until they are dismissed, because their operation's dialog has closed. */
function Warnings() {
  const [warnings, setWarnings] = useState<readonly (Failure | string)[]>([]);
  useEffect(() => {
    const left = new AbortController();
    events.addEventListener('warned', (event) =>
      setWarnings((all) => [...all, ...(event as CustomEvent<typeof all>).detail]), left);
    return () => left.abort();
  }, []);
  return warnings.length > 0 && (
    <aside class="card warnings" aria-label="Warnings">
      <header>
        <h2>Done, with warnings</h2>
        <button onClick={() => setWarnings([])}>Dismiss</button>
      </header>
      {warnings.map((one) => (typeof one === 'string' ? <p>{one}</p> : <Problem failure={one} />))}
    </aside>
  );
}

const signOut = () => request('DELETE', 'session')
  .then(() => events.dispatchEvent(new Event('signed-out')));

export function Shell({ fragment }: { fragment: string }) {
  const [{ name, whyNoRole }, may] = [useContext(Session), useMay()];
  const [isMenuOpen, setMenuOpen] = useState(false);
  useEffect(() => setMenuOpen(false), [fragment]);
  const isOffered = ({ needs }: Section): boolean => may(needs);
  const offered = Object.values(groups).flat().filter(isOffered);
  const [, path = '', id = ''] = /^#\/([^/]*)\/?(.*)/.exec(fragment) ?? [];
  const section = path === '' ? offered[0]
    : offered.find(({ link, paths = {} }) => link === path || Object.hasOwn(paths, path));
  return (
    <div class="shell">
      <header class="top">
        <a class="brand" href="#/"><img src="icon.svg" alt="" />NovaCron</a>
        <SearchBox />
        <span class="user">{name}</span>
        <Action label="Sign out" run={signOut} />
        <button class="menu" aria-expanded={isMenuOpen} onClick={() => setMenuOpen(!isMenuOpen)}>
          Menu
        </button>
      </header>
      <nav class="side" aria-label="Main">
        {Object.entries(groups).map(([group, sections]) => sections.some(isOffered) && (
          <div>
            <small>{group}</small>
            {sections.filter(isOffered).map((one) => (
              <a href={`#/${one.link}`} aria-current={one === section && 'page'}>{one.label}</a>
            ))}
          </div>
        ))}
      </nav>
      <main key={fragment}>
        <Problem failure={whyNoRole === undefined ? undefined : noRole(whyNoRole)} />
        <ErrorBoundary><Page {...{ section, path, id }} /></ErrorBoundary>
      </main>
      <Warnings />
    </div>
  );
}
