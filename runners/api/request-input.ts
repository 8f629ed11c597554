/** Reads a request's query or JSON body within the API's limits. */
import { parse as parseForm } from 'node:querystring';
import type { Context } from 'hono';
import type { z } from 'zod';
import { apiLimits } from '../../contracts/api/requests.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { Operation } from './operation.ts';

/** Parsing this much text costs about as much as validating one value. */
const bytesPerValue = 256;
const [quote, backslash, comma, openList, closeList, openGroup, closeGroup] =
  Buffer.from('"\\,[]{}');

/** Awaits `onExcess` whenever more than a usual body has arrived since its last call. */
export async function readBytes(
  request: Request, bytesMax: number, onExcess?: (bytes: number) => Promise<void>,
): Promise<Buffer> {
  const tooLarge = new CodedError('api/too-large', `the body may have ${bytesMax} bytes`);
  if (Number(request.headers.get('content-length')) > bytesMax) throw tooLarge;
  const chunks: Uint8Array[] = [];
  let [length, charged] = [0, 0];
  try {
    for await (const chunk of request.body?.values({ preventCancel: true }) ?? []) {
      length += (chunk as Uint8Array).length;
      if (length > bytesMax) break;
      chunks.push(chunk as Uint8Array);
      if (length - charged <= apiLimits.bodyBytesMax) continue;
      await onExcess?.(length - charged);
      charged = length;
    }
  } catch (error) {
    if (error instanceof CodedError) throw error;
    // As an internal error, it would let any caller fill the server's own log.
    throw new CodedError('input/invalid', 'the connection closed before the end of the body');
  }
  if (length > bytesMax) throw tooLarge;
  return Buffer.concat(chunks);
}

/** Counts the values of JSON without building them. Failure: api/too-large. */
function countValues(json: Buffer): number {
  const { bodyDepthMax, bodyValueCountMax } = apiLimits;
  let [count, depth, isText] = [1, 0, false];
  for (let at = 0; at < json.length; at += 1) {
    const byte = json[at];
    if (byte === quote) isText = !isText;
    else if (isText) at += byte === backslash ? 1 : 0;
    else if (byte === closeList || byte === closeGroup) depth -= 1;
    else if (byte === comma) count += 1;
    else if (byte === openList || byte === openGroup) [count, depth] = [count + 1, depth + 1];
    if (depth > bodyDepthMax) {
      throw new CodedError('api/too-large', `the body may nest ${bodyDepthMax} levels deep`);
    }
  }
  if (count <= bodyValueCountMax) return count;
  throw new CodedError('api/too-large', `the body may have ${bodyValueCountMax} values`);
}

export async function readBody(http: Context, bytesMax: number): Promise<unknown> {
  const { spend } = http.get('caller');
  // A large body is charged as it arrives, so that a caller cannot fill the memory at full speed.
  let charged = 0;
  const json = await readBytes(http.req.raw, bytesMax, (bytes) => {
    charged += bytes;
    return spend(bytes / bytesPerValue);
  });
  if (json.length === 0) return {};
  await spend((json.length - charged) / bytesPerValue);
  await spend(countValues(json));
  try {
    return JSON.parse(json.toString());
  } catch {
    // The parser's message quotes the body, which may hold a secret.
    throw new CodedError('input/invalid', 'the body is not JSON');
  }
}

/** Converts the text of a query parameter for a field that takes a number or a boolean. */
function queryValue(field: z.ZodType | undefined, text: string): unknown {
  if (field?.safeParse(text).success !== false) return text;
  return /^(true|false|0|[1-9]\d{0,14})$/.test(text) ? JSON.parse(text) : text;
}

/** The input as sent, before validation. */
export async function rawInput(http: Context, row: Operation): Promise<unknown> {
  const { bodyBytesMax = apiLimits.bodyBytesMax } = row;
  if (row.isForm) return parseForm((await readBytes(http.req.raw, bodyBytesMax)).toString());
  if (row.hasBody) return readBody(http, bodyBytesMax);
  const fields = new Map<string, z.ZodType>(Object.entries(row.input.shape));
  return Object.fromEntries(Object.entries(http.req.query())
    .map(([name, text]) => [name, queryValue(fields.get(name), text ?? '')]));
}
