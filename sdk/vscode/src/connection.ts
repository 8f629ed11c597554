/**
 * The connection to a cluster. Its address and authority are stored with the token as one secret.
 * None is a setting, because a workspace could then send the token elsewhere.
 */
import { X509Certificate } from 'node:crypto';
import { Agent, fetch } from 'undici';
import { ProgressLocation, window, workspace, type SecretStorage } from 'vscode';
import { connect, type NovaCron, type Transport } from '../../typescript/dist/index.js';

interface Access {
  readonly url: string;
  readonly token: string;
  /** Absent for the public authorities. */
  readonly caPem?: string;
}

export interface Connection {
  readonly url: string;
  readonly api: NovaCron;
}

const secretKey = 'cluster';
const prompt = { title: 'Connect to NovaCron', ignoreFocusOut: true };

/** The editor's own `fetch` follows its proxy settings, and takes no authority. */
function transportOf({ caPem }: Access): Transport {
  const dispatcher = new Agent({ connect: { ca: caPem, rejectUnauthorized: true } });
  return async (request, { signal = null }) => await fetch(request.url, {
    method: request.method, headers: [...request.headers], signal, redirect: 'manual', dispatcher,
    body: request.body && await request.text(),
  }) as unknown as Response;
}

const open = (access: Access): Connection =>
  ({ url: access.url, api: connect(access.url, access.token, { fetch: transportOf(access) }) });

function urlProblem(text: string): string | undefined {
  const url = URL.parse(text);
  if (url === null || !/^https?:$/.test(url.protocol) || url.username || url.password) {
    return 'Write an address such as https://192.0.2.11:7443';
  }
  return url.protocol === 'https:' || /^(localhost|127\.0\.0\.1|\[::1\])$/.test(url.hostname)
    ? undefined : 'Use https: over http, the token would cross the network unencrypted';
}

async function askAuthority(): Promise<Pick<Access, 'caPem'> | undefined> {
  const own = "The cluster's own authority: choose its ca.pem";
  const choice = await window.showQuickPick([own, 'A public authority'],
    { ...prompt, placeHolder: "Who has signed the server's certificate?" });
  if (choice !== own) return choice === undefined ? undefined : {};
  const [file] = await window.showOpenDialog({ title: "The cluster's ca.pem" }) ?? [];
  if (file === undefined) return undefined;
  const text = new TextDecoder().decode(await workspace.fs.readFile(file));
  const certificates = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
  if (certificates === null) throw new Error(`${file.fsPath} holds no certificate in PEM format`);
  return { caPem: certificates.map((pem) => new X509Certificate(pem).toString()).join('') };
}

/** Always asks for the token, so that a stored one never goes to a new address. */
export async function signIn(secrets: SecretStorage): Promise<void> {
  const address = await window.showInputBox({ ...prompt, validateInput: urlProblem,
    prompt: 'The address of the API server', placeHolder: 'https://192.0.2.11:7443' });
  if (address === undefined) return;
  const { origin: url, protocol } = new URL(address);
  const authority = protocol === 'https:' ? await askAuthority() : {};
  const token = authority && await window.showInputBox({
    ...prompt, password: true, prompt: `A token for ${url}, from "novacron token create"`,
    // The error of an invalid header would quote it.
    validateInput: (text) => (/^\s*[!-~]+\s*$/.test(text) ? undefined : 'Paste only the token'),
  });
  if (token === undefined) return;
  const access = { url, token: token.trim(), ...authority };
  await window.withProgress({ location: ProgressLocation.Notification, title: 'Connecting' },
    () => open(access).api.GET('/v1/session'));
  await secrets.store(secretKey, JSON.stringify(access));
  void window.showInformationMessage(`Connected to ${url}`);
}

export const signOut = (secrets: SecretStorage): Thenable<void> => secrets.delete(secretKey);

export async function storedConnection(secrets: SecretStorage): Promise<Connection | undefined> {
  const text = await secrets.get(secretKey);
  return text === undefined ? undefined : open(JSON.parse(text) as Access);
}
