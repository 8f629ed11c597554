/**
 * Who gives a simulated PBFT group its work: each client asks again until its number is executed
 * at its own member, then for something new.
 */
import type { Request } from '../../runners/group/pbft/messages.ts';
import type { MemberId } from '../../runners/group/engine-driver.ts';
import type { Random } from './random.ts';
import type { Timeline } from './timeline.ts';

type Asked = Omit<Request, 'signature'>;

interface Client {
  readonly client: number;
  readonly member: MemberId;
  number: number;
  operation: string;
}

export interface ClientsOptions {
  readonly random: Random;
  readonly timeline: Timeline;
  readonly memberCount: number;
  readonly countPerMember: number;
  readonly isHonest: (member: MemberId) => boolean;
  /** Mean pause of a client. */
  readonly thinkMs: number;
  /** Highest executed number of a client at a member; null while that is down. */
  readonly lastNumberAt: (member: MemberId, client: number) => number | null;
  readonly submit: (member: MemberId, request: Asked) => void;
  readonly onNew: (request: Asked) => void;
}

export class Clients {
  private readonly options: ClientsOptions;
  private readonly clients: readonly Client[];
  /** Operations that members want ordered next, before what their clients think of. */
  private readonly wishes: { readonly member: MemberId; readonly operation: string }[] = [];
  private isEnded = false;

  constructor(options: ClientsOptions) {
    this.options = options;
    const { memberCount, countPerMember, isHonest } = options;
    this.clients = Array.from({ length: countPerMember * memberCount }, (_, client) => ({
      client, member: client % memberCount, number: 0, operation: '',
    })).filter(({ member }) => isHonest(member));
    for (const client of this.clients) this.plan(client);
  }

  /** Has an honest member ask for this as soon as one of its clients is free. */
  wish(member: MemberId, operation: string): void {
    this.wishes.push({ member, operation });
  }

  /** Nothing new is asked for any more but what members have wished for by now. */
  end(): void {
    this.isEnded = true;
  }

  private plan(client: Client): void {
    const { random, timeline, thinkMs } = this.options;
    timeline.in(random.wait(thinkMs), () => {
      this.ask(client);
      this.plan(client);
    });
  }

  private ask(client: Client): void {
    const { lastNumberAt, submit, onNew } = this.options;
    const last = lastNumberAt(client.member, client.client);
    if (last === null) return;
    if (last >= client.number) {
      if (this.isEnded && this.wishes.every((wish) => wish.member !== client.member)) return;
      client.number += 1;
      client.operation = this.nextOperation(client);
      onNew(client);
    }
    const { number, operation } = client;
    submit(client.member, { client: client.client, number, operation });
  }

  private nextOperation({ client, member }: Client): string {
    const wished = this.wishes.findIndex((wish) => wish.member === member);
    if (wished !== -1) return this.wishes.splice(wished, 1)[0]?.operation ?? '';
    return `${client}:${this.options.random.below(1_000)}`;
  }

  /** True when this member has executed all that was asked for. */
  isDoneAt(member: MemberId): boolean {
    return this.wishes.length === 0 && this.clients.every(({ client, number }) =>
      (this.options.lastNumberAt(member, client) ?? -1) >= number);
  }
}
