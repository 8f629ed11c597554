/** Sends the audit log's events to the configured addresses: signed, in order, at least once. */
import { join } from 'node:path';
import { Webhook } from 'standardwebhooks';
import { isEvent } from '../../../contracts/api/audit.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { readInputText } from '../../../lib/input-file.ts';
import type { Services } from '../services.ts';
import { StateFile } from '../state-file.ts';

const answerMsMax = 10_000;
const batchSize = 1_000;

function signerOf(path: string): Webhook {
  const secret = readInputText(path).trim();
  if (/^(whsec_)?[A-Za-z0-9+/]{32,}=*$/.test(secret)) return new Webhook(secret);
  throw new CodedError('input/invalid', `${path}: write the output of \`openssl rand -base64 32\``);
}

/** Returns one round of delivery for each webhook. A new one starts at the end of the log. */
export async function webhookSenders(
  { config, audit }: Services,
): Promise<(() => Promise<void>)[]> {
  const cursors = new StateFile<number>(join(config.stateDir, 'webhooks.json'));
  for (const { url } of config.webhooks) {
    await cursors.update((next) => next.set(url, next.get(url) ?? audit.size));
  }
  const [origin] = audit.head().checkpoint.split('\n');
  return config.webhooks.map(({ url, secretPath }) => {
    const signer = signerOf(secretPath);
    return async () => {
      const from = Math.min(Math.max(cursors.records.get(url) ?? 0, audit.first), audit.size);
      const records = await audit.records(from, from + batchSize);
      for (const data of records.filter(isEvent)) {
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
        await cursors.update((next) => next.set(url, data.index + 1));
      }
      const last = records.at(-1);
      if (last !== undefined) await cursors.update((next) => next.set(url, last.index + 1));
    };
  });
}
