/**
 * Connects a pure consensus engine to I/O. The engine returns commands for each event;
 * `EngineDriver` executes them in order and sends nothing before the writes it depends on are
 * durable. Network, disk and clock are behind `Shell`, the only part that the simulator replaces.
 */

/** A member of a group, by its place in the list of members. */
export type MemberId = number;

/** A command from an engine; commands are executed in order. */
export type Command<Message, Entry, Report> =
  /** Add to the durable entries. */
  | { readonly kind: 'persist'; readonly entry: Entry }
  /** Replace all durable entries atomically. */
  | { readonly kind: 'compact'; readonly entries: readonly Entry[] }
  | { readonly kind: 'send'; readonly to: MemberId; readonly message: Message } & Word
  /** Report to the engine's caller; counts as externally visible. */
  | { readonly kind: 'report'; readonly report: Report } & Word;

interface Word {
  /** Depends on no pending write, so it does not wait for the disk. */
  readonly isEarly?: boolean;
}

type DiskCommand<Entry> = Extract<
  Command<never, Entry, never>, { readonly kind: 'persist' | 'compact' }
>;

/** One member's network, disk and report listener. */
export interface Shell<Message, Entry, Report> {
  /**
   * Writes in order, and calls back when these and all earlier ones are durable. It never calls
   * back before it returns. A disk that fails must end the member: it never calls back at all.
   */
  write(changes: readonly DiskCommand<Entry>[], whenDurable: () => void): void;
  /** May lose, repeat, delay and reorder. */
  send(to: MemberId, message: Message): void;
  report(report: Report): void;
}

/** Executes one engine's commands; a turn's output waits for that turn's writes. */
export class EngineDriver<Message, Entry, Report> {
  private readonly shell: Shell<Message, Entry, Report>;
  /** Output of turns that wait for the disk, oldest first. */
  private readonly waiting: Command<Message, Entry, Report>[][] = [];

  constructor(shell: Shell<Message, Entry, Report>) {
    this.shell = shell;
  }

  obey(commands: readonly Command<Message, Entry, Report>[]): void {
    const changes: DiskCommand<Entry>[] = [];
    const words: Command<Message, Entry, Report>[] = [];
    const early: Command<Message, Entry, Report>[] = [];
    for (const command of commands) {
      if (command.kind === 'persist' || command.kind === 'compact') changes.push(command);
      else if (command.isEarly === true) early.push(command);
      else words.push(command);
    }
    if (changes.length > 0) {
      this.waiting.push(words);
      this.shell.write(changes, () => this.say(this.waiting.shift() ?? []));
    } else if (this.waiting.length > 0) {
      // The engine may have spoken from what an earlier turn wrote.
      this.waiting.at(-1)?.push(...words);
    } else {
      this.say(words);
    }
    // Last: a listener may give the engine its next event at once.
    this.say(early);
  }

  private say(words: readonly Command<Message, Entry, Report>[]): void {
    for (const word of words) {
      if (word.kind === 'send') this.shell.send(word.to, word.message);
      else if (word.kind === 'report') this.shell.report(word.report);
    }
  }
}
