/** Requests to an API server, for tests. */
export interface Answer {
  readonly status: number;
  readonly headers: Headers;
  readonly body: any;
}

/** `route` is such as `GET /v1/vms`. A string body is sent as it is. */
export type Send = (route: string, body?: unknown, headers?: Record<string, string>) => Promise<Answer>;

export const sender = (url: string, token: string | null): Send => async (route, body, headers) => {
  const [method, path] = route.split(' ') as [string, string];
  const response = await fetch(`${url}${path}`, {
    method, redirect: 'manual',
    headers: { ...(token !== null && { authorization: `Bearer ${token}` }), ...headers },
    ...(body !== undefined && { body: typeof body === 'string' ? body : JSON.stringify(body) }),
  });
  const isJson = response.headers.get('content-type')?.includes('json');
  return { status: response.status, headers: response.headers,
    body: isJson ? await response.json() : await response.text() };
};

/** Follows an accepted operation's event stream, and returns every event. */
export async function follow(send: Send, accepted: Answer): Promise<any[]> {
  if (accepted.status !== 202) throw new Error(JSON.stringify(accepted.body));
  const { body } = await send(`GET ${accepted.headers.get('location')}/events`);
  return [...(body as string).matchAll(/^data: (.*)$/gm)].map(([, data]) => JSON.parse(data!));
}
