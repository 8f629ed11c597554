/** The web page's entry: signing in, and following the URL's fragment. */
import { render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Principal } from '../contracts/api/access.ts';
import { events, failureOf, request, Session } from './api.ts';
import { loadCatalog, useRead } from './operations.ts';
import { useSubmit } from './parts/actions.tsx';
import { Heading, Problem } from './parts/layout.tsx';
import type { Failure } from './resources.ts';
import { Shell } from './shell.tsx';

function SignIn(props: { failure: Failure | undefined; onSignIn: (principal: Principal) => void }) {
  const oidcUrl = useRead('getSignIn', {}, 60_000).data?.oidcUrl;
  const { isBusy, failure, onSubmit } =
    useSubmit((fields) => request<Principal>('POST', 'session', fields).then(props.onSignIn));
  return (
    <main class="sign-in">
      <form class="card" onSubmit={onSubmit}>
        <Heading title="Sign in to NovaCron" />
        {oidcUrl && <a class="button primary" href={oidcUrl}>Sign in with your organisation</a>}
        <label>API token<input name="token" type="password" required autocomplete="off" /></label>
        <small>
          Create one on the first machine with <code>novacron token create NAME --role admin</code>.
        </small>
        <Problem failure={inPlainWords(failure ?? props.failure)} />
        <button class={oidcUrl ? '' : 'primary'} aria-busy={isBusy}>Sign in</button>
      </form>
    </main>
  );
}

/**
 * Temporal's UI sends a stranger here with `#next=URL`. The address is stored, because a sign-in
 * with OIDC leaves the page. Only this host has the session's cookie, so no other is accepted.
 */
function rememberNext(given: string | null): void {
  const next = URL.canParse(given ?? '') ? new URL(given ?? '') : null;
  if (next?.hostname !== location.hostname || next.protocol !== location.protocol) return;
  sessionStorage.setItem('next', next.href);
}

/** The API's remedy is meant for programs. */
const inPlainWords = (failure: Failure | undefined): Failure | undefined =>
  (failure?.code !== 'api/unauthenticated' ? failure
    : { ...failure, message: 'Wrong token', remedy: 'Paste all of it, or create another.' });

function App() {
  const [fragment, setFragment] = useState(location.hash);
  const [session, setSession] = useState<{ principal?: Principal; failure?: Failure } | null>(null);
  const onSignIn = (principal: Principal): void => {
    const next = sessionStorage.getItem('next');
    sessionStorage.removeItem('next');
    if (next === null) setSession({ principal });
    else location.replace(next);
  };
  useEffect(() => {
    const signIn = (token: string | null): void => void (token === null
      ? request<Principal>('GET', 'session').then(onSignIn, () => setSession({}))
      : request<Principal>('POST', 'session', { token })
        .then(onSignIn, (error) => setSession({ failure: failureOf(error) })));
    const follow = (): void => {
      const given = new URLSearchParams(location.hash.slice(1));
      if (given.has('token') || given.has('next')) {
        history.replaceState(null, '', '#/');
        rememberNext(given.get('next'));
        signIn(given.get('token'));
      }
      setFragment(location.hash);
      scrollTo(0, 0);
    };
    addEventListener('hashchange', follow);
    events.addEventListener('signed-out', () => setSession({}));
    if (/^#(token|next)=/.test(location.hash)) follow();
    else signIn(null);
  }, []);
  if (session === null) return <main><p class="loading" role="status">Loading…</p></main>;
  return session.principal === undefined ? <SignIn failure={session.failure} onSignIn={onSignIn} />
    : <Session.Provider value={session.principal}><Shell fragment={fragment} /></Session.Provider>;
}

loadCatalog().then(() => render(<App />, document.body),
  (error) => render(<main><Problem failure={failureOf(error)} /></main>, document.body));
