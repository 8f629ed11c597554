/**
 * What a host may do at Temporal: poll its own task queue, and answer the tasks that it got there.
 * Temporal's task tokens are not signed, so the front signs each for the host that receives it.
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { createRequire } from 'node:module';
import proto from '@temporalio/proto';
import { hostTaskQueue, type HostName } from '../../contracts/identity.ts';

const api = proto.temporal.api.workflowservice.v1;
const service = '/temporal.api.workflowservice.v1.WorkflowService/';
const signatureBytes = 32;
/** Two bytes can decode to an object, so a message's size does not bound its memory. */
const fieldCountMax = 100_000;

interface FieldReader {
  tag(): number;
}

/** Temporal's types accept only a reader of their own copy of the library. */
const { Reader } = createRequire(import.meta.resolve('@temporalio/proto'))('protobufjs/light') as
  { Reader: { create(bytes: Buffer): FieldReader } };

function limitedReader(bytes: Buffer): FieldReader {
  const reader = Reader.create(bytes);
  const nextTag = reader.tag.bind(reader);
  let count = 0;
  reader.tag = () => {
    if ((count += 1) <= fieldCountMax) return nextTag();
    throw new Error(`the message has more than ${fieldCountMax} fields`);
  };
  return reader;
}

export interface Caller {
  readonly host: HostName;
  /** The front's secret for task tokens. */
  readonly key: Buffer;
}

/** Each function returns the message to pass on; null refuses the call. */
export interface Right {
  request(message: Buffer, caller: Caller): Uint8Array | null;
  response?(message: Buffer, caller: Caller): Uint8Array;
}

interface MessageType<Message> {
  decode(from: Uint8Array | FieldReader): Message;
  encode(message: NoInfer<Message>): { finish(): Uint8Array };
}

/** Encodes the checked message again, so that Temporal cannot read it differently. */
const checked = <Message>(
  type: MessageType<Message>, isAllowed: (message: Message, caller: Caller) => boolean,
): Right => ({
  request(bytes, caller) {
    const message = type.decode(limitedReader(bytes));
    return isAllowed(message, caller) ? type.encode(message).finish() : null;
  },
});

const signatureOf = (token: Uint8Array, { host, key }: Caller): Buffer =>
  createHmac('sha256', key).update(`${host}\n`).update(token).digest();

/** Checks and removes the signature of the message's task token. */
function takeToken(message: { taskToken: Uint8Array }, caller: Caller): boolean {
  const signed = Buffer.from(message.taskToken);
  message.taskToken = signed.subarray(0, -signatureBytes);
  return signed.length > signatureBytes
    && timingSafeEqual(signed.subarray(-signatureBytes), signatureOf(message.taskToken, caller));
}

function signToken(bytes: Buffer, caller: Caller): Uint8Array {
  const { taskToken: token } = api.PollActivityTaskQueueResponse.decode(bytes);
  if (token.length === 0) return bytes;
  const taskToken = Buffer.concat([token, signatureOf(token, caller)]);
  // The last value of a field counts, and fields of newer servers stay as they are.
  return Buffer.concat([bytes, api.PollActivityTaskQueueResponse.encode({ taskToken }).finish()]);
}

const open: Right = { request: (message) => message };
const normalQueue = proto.temporal.api.enums.v1.TaskQueueKind.TASK_QUEUE_KIND_NORMAL;

/** By gRPC path. */
export const hostRights: ReadonlyMap<string, Right> = new Map(Object.entries({
  GetSystemInfo: open,
  DescribeNamespace: open,
  RecordWorkerHeartbeat: open,
  PollActivityTaskQueue: {
    ...checked(api.PollActivityTaskQueueRequest, ({ taskQueue }, { host }) =>
      taskQueue?.name === hostTaskQueue(host) && (taskQueue.kind ?? 0) <= normalQueue),
    response: signToken,
  },
  RecordActivityTaskHeartbeat: checked(api.RecordActivityTaskHeartbeatRequest, takeToken),
  RespondActivityTaskCompleted: checked(api.RespondActivityTaskCompletedRequest, takeToken),
  RespondActivityTaskFailed: checked(api.RespondActivityTaskFailedRequest, takeToken),
  RespondActivityTaskCanceled: checked(api.RespondActivityTaskCanceledRequest, takeToken),
  ShutdownWorker: checked(api.ShutdownWorkerRequest, ({ taskQueue, stickyTaskQueue }, { host }) =>
    stickyTaskQueue === '' && taskQueue === hostTaskQueue(host)),
}).map(([method, right]) => [`${service}${method}`, right]));
