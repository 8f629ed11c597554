/**
 * The workload `lin-kv`: registers that a Raft group keeps, by the engine and the loop that keep
 * the ledger. Any node takes a request and hands it to the leader. The log is in memory, because
 * Maelstrom never starts a node again.
 */
import type { Logger } from 'pino';
import { z } from 'zod';
import { GroupDisk } from '../../runners/group/group-disk.ts';
import { memoryStorage } from '../../runners/testing/memory-storage.ts';
import type { RunningMember } from '../../runners/group/raft/loop.ts';
import { RaftLoop } from '../../runners/group/raft/loop.ts';
import type { RaftReport } from '../../runners/group/raft/member.ts';
import { RequestError } from './node.ts';
import type { Body, Place, Workload } from './node.ts';
import { registerRequest, Registers } from './registers.ts';
import type { RegisterRequest } from './registers.ts';

const group = 1;
/** Entries after which the state takes their place in the log. */
const compactEvery = 1_000;

/** Between nodes: a frame of the engine, or a client's request for the leader. */
const wordForm = z.union([
  z.strictObject({ frame: z.string() }),
  z.strictObject({ client: z.string(), request: z.looseObject({ type: z.string() }) }),
]);

/** A request that the group has to decide or confirm. */
interface Waiting {
  readonly request: RegisterRequest;
  /** Of a change: where the leader's log has it. */
  place: { readonly index: number; readonly term: number } | null;
  readonly resolve: (outcome: object) => void;
}

const unavailable = (text: string): RequestError =>
  new RequestError('temporarily-unavailable', text);

class LinKv implements Workload {
  readonly acts: Workload['acts'];
  private readonly place: Place;
  private readonly loop: RaftLoop;
  private readonly member: RunningMember;
  /** Number of this node in the group; nodes are counted from 1 there. */
  private readonly id: number;
  private readonly registers = new Registers();
  private readonly waiting = new Map<number, Waiting>();
  private leader = 0;
  private number = 0;
  private applied = 0;
  private compacted = 0;

  constructor(place: Place, loop: RaftLoop) {
    this.place = place;
    this.loop = loop;
    this.id = place.nodes.indexOf(place.self) + 1;
    this.member = loop.join({
      id: this.id, group, founders: place.nodes.map((_, at) => at + 1),
      onReport: (report) => this.note(report), onTick: () => this.compact(),
    });
    const act = (request: Body, client: string): Promise<object> | null =>
      this.serve(request, client);
    this.acts = { read: act, write: act, cas: act };
  }

  private serve(request: Body, client: string): Promise<object> | null {
    if (this.leader === this.id) return this.ask(registerRequest(request));
    const leader = this.place.nodes[this.leader - 1];
    // One that was handed on is not handed on again: two nodes could take each other for leaders.
    if (leader === undefined || request['isHandedOn'] === true) throw unavailable('no leader here');
    this.place.tell(leader, { client, request: { ...request, isHandedOn: true } });
    return null;
  }

  hear(_from: string, told: unknown): void {
    const word = wordForm.parse(told);
    if ('frame' in word) this.loop.receive(Buffer.from(word.frame, 'base64'));
    else this.place.serve(word.client, word.request);
  }

  private async ask(request: RegisterRequest): Promise<object> {
    this.number += 1;
    const { number } = this;
    const { promise, resolve } = Promise.withResolvers<object>();
    this.waiting.set(number, { request, place: null, resolve });
    this.member.give((member) => (request.type === 'read' ? member.read(number)
      : member.propose(number, Buffer.from(JSON.stringify(request)))));
    const outcome = await promise;
    if (outcome instanceof RequestError) throw outcome;
    return outcome;
  }

  /** Ends the wait of those requests for which `outcomeOf` has an outcome. */
  private settle(outcomeOf: (waiting: Waiting, number: number) => object | null): void {
    for (const [number, waiting] of this.waiting) {
      const outcome = outcomeOf(waiting, number);
      if (outcome === null) continue;
      this.waiting.delete(number);
      waiting.resolve(outcome);
    }
  }

  private note(report: RaftReport): void {
    if (report.kind === 'applied') this.apply(report);
    else if (report.kind === 'restored') {
      this.registers.restore(report.state.toString());
      this.applied = report.index;
      this.compacted = report.index;
      this.settle(({ place }) => (place !== null && place.index <= report.index
        ? new RequestError('crash', 'decided while this node was away') : null));
    } else if (report.kind === 'accepted') {
      const waiting = this.waiting.get(report.number);
      if (waiting !== undefined) waiting.place = report;
    } else if (report.kind === 'readable') {
      this.settle(({ request }, number) =>
        (number === report.number ? this.registers.execute(request) : null));
    } else if (report.kind === 'refused') {
      this.settle((_, number) => (number === report.number ? unavailable('not now') : null));
    } else if (report.kind === 'role') {
      this.leader = report.leader;
      if (this.leader === this.id) return;
      this.settle(({ request }) =>
        (request.type === 'read' ? unavailable('another node leads by now') : null));
    }
  }

  private apply({ index, term, data }: Extract<RaftReport, { readonly kind: 'applied' }>): void {
    this.applied = index;
    const outcome = data.length === 0 ? {}
      : this.registers.execute(registerRequest(JSON.parse(data.toString())));
    this.settle(({ place }) => {
      if (place?.index !== index) return null;
      return place.term === term ? outcome
        : new RequestError('abort', 'another leader has decided something else');
    });
  }

  private compact(): void {
    if (this.applied - this.compacted < compactEvery) return;
    this.compacted = this.applied;
    const state = Buffer.from(this.registers.snapshot());
    this.member.give((member) => member.compact(this.applied, state));
  }
}

export async function linKv(place: Place, logger: Logger): Promise<Workload> {
  const onBroken = (error: Error): never => {
    throw error;
  };
  const disk = await GroupDisk.open({ storage: memoryStorage(), logger, onBroken });
  const send = (to: number, frame: Buffer): void =>
    place.tell(place.nodes[to - 1] ?? '', { frame: frame.toString('base64') });
  return new LinKv(place, new RaftLoop({ disk, links: { send }, onBroken }));
}
