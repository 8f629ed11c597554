/** Sends the audit log's events to the configured addresses: signed, in order, at least once. */
import { Webhook } from 'standardwebhooks';
import { isEvent } from '../../../contracts/api/audit.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { readInputText } from '../../../lib/input-file.ts';
import type { Services } from '../services.ts';

const answerMsMax = 10_000;
const batchSize = 1_000;

function signerOf(path: string): Webhook {
  const secret = readInputText(path).trim();
  if (/^(whsec_)?[A-Za-z0-9+/]{32,}=*$/.test(secret)) return new Webhook(secret);
  throw new CodedError('input/invalid', `${path}: write the output of \`openssl rand -base64 32\``);
}

/** Returns one round of delivery for each webhook. A new one starts at the end of the log. */
export async function webhookSenders(
  { config, audit, positions }: Services,
): Promise<(() => Promise<void>)[]> {
  if (config.webhooks.length === 0) return [];
  const addNew = (): Promise<unknown> => positions.update('webhooks', (next, size) => {
    for (const { url } of config.webhooks) next.set(url, next.get(url) ?? size);
  });
  // A server must start while its database is down; the rounds try again.
  if (config.databasePath === undefined) await addNew();
  else void addNew().catch(() => undefined);
  return config.webhooks.map(({ url, secretPath }) => {
    const signer = signerOf(secretPath);
    const position = (): number => positions.of('webhooks').get(url) ?? 0;
    const pass = (index: number): Promise<unknown> => positions.update('webhooks',
      (next) => next.set(url, Math.max(next.get(url) ?? 0, index + 1)));
    return async () => {
      if (!positions.of('webhooks').has(url)) await addNew();
      if (position() >= audit.size || !await positions.claim(url)) return;
      const [origin] = audit.head().checkpoint.split('\n');
      const from = Math.max(position(), audit.first);
      const records = await audit.records(from, from + batchSize);
      for (const data of records.filter(isEvent)) {
        // Another server may have had the job meanwhile.
        if (!await positions.claim(url) || position() > data.index) return;
        const [id, sentAt] = [`${origin}/${data.index}`, new Date()];
        const body = JSON.stringify(
          { type: `${data.action}.${data.outcome}`, timestamp: new Date(data.atMs), data });
        const response = await fetch(url, {
          method: 'POST', body, redirect: 'manual', signal: AbortSignal.timeout(answerMsMax),
          headers: {
            'content-type': 'application/json', 'webhook-id': id,
            'webhook-timestamp': String(Math.floor(sentAt.getTime() / 1_000)),
            'webhook-signature': signer.sign(id, sentAt, body),
          },
        });
        await response.body?.cancel();
        // The path of a webhook is often a secret.
        if (!response.ok) throw new Error(`${new URL(url).host} answered ${response.status}`);
        await pass(data.index);
      }
      const last = records.at(-1);
      if (last !== undefined) await pass(last.index);
    };
  });
}
