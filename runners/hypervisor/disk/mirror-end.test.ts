/** What matters is the order: of another one QEMU would die now and then. */
import { expect, test } from 'vitest';
import { cancelMirror } from './mirror-end.ts';
import type { QmpClient, QmpEvent } from '../qmp/client.ts';

const eventOf: Readonly<Record<string, string>> = { stop: 'STOP', cont: 'RESUME' };

/** A VMM with one mirror. */
class ScriptedVmm {
  readonly commands: string[] = [];
  readonly #events: QmpEvent[] = [];
  #status: string;
  #hasJob = true;

  constructor(status: string) {
    this.#status = status;
  }

  get eventCount(): number {
    return this.#events.length;
  }
  seenSince(name: string, mark: number): readonly QmpEvent[] {
    return this.#events.slice(mark).filter((event) => event.name === name);
  }
  expectEvent(name: string): { arrived: Promise<QmpEvent>; cancel: () => void } {
    const arrived = name === 'BLOCK_JOB_CANCELLED' ? Promise.resolve(eventNamed(name))
      : new Promise<QmpEvent>(() => undefined);
    return { arrived, cancel: () => undefined };
  }
  execute(command: string): Promise<unknown> {
    if (command === 'query-status') return Promise.resolve({ status: this.#status });
    if (command === 'query-block-jobs') {
      return Promise.resolve(this.#hasJob ? [{ device: 'mirror-root' }] : []);
    }
    this.commands.push(command);
    const event = eventOf[command];
    if (event !== undefined) this.#events.push(eventNamed(event));
    if (command === 'stop') this.#status = 'paused';
    if (command === 'block-job-cancel') this.#hasJob = false;
    return Promise.resolve({});
  }
}
const eventNamed = (name: string): QmpEvent =>
  ({ name, data: {}, vmmStampUs: 0, receivedAtMs: 0, sequence: 0 });

test.each([
  ['running', ['yank', 'stop', 'block-job-cancel', 'cont', 'blockdev-del']],
  ['postmigrate', ['yank', 'block-job-cancel', 'blockdev-del']],
])('no vCPU writes while a mirror is dropped: %s', async (status, commands) => {
  const vmm = new ScriptedVmm(status);
  await cancelMirror(vmm as unknown as QmpClient, 'root');
  expect(vmm.commands).toEqual(commands);
  await cancelMirror(vmm as unknown as QmpClient, 'root');
  expect(vmm.commands.slice(commands.length)).toEqual(['yank', 'blockdev-del']);
});
