/**
 * The context of every command: streams, clock, backend and the client on top of it. Commands
 * return a CommandResult and do not print it themselves.
 */
import type { Socket } from 'node:net';
import type { Command } from 'commander';
import type { Backend } from '../client/backend.ts';
import type { ClientContext, ClientWorld } from '../client/context.ts';
import type { ConsoleEnd } from '../client/host-socket.ts';
import type { NovaCron } from '../client/novacron.ts';
import type { ConfigPlaces } from '../client/operator-config.ts';
import type { UntilInterrupted } from './interruption.ts';
import type { Offers } from './offer.ts';
import type { CommandResult, TextSink } from './output.ts';

export * from '../client/parse.ts';

/** All I/O of the CLI; tests supply their own. */
export interface World extends ClientWorld {
  readonly stdout: TextSink;
  readonly stderr: TextSink;
  readonly workingDirectory: string;
  /** The command that starts this CLI, for hints. */
  readonly commandName: string;
  /** Resolves at Ctrl-C. */
  readonly interrupted: Promise<void>;
  readonly openBackend: (places: ConfigPlaces) => Backend;
  readonly readTextFile: (path: string) => Promise<string>;
  readonly isInputTerminal?: boolean;
  /** Asks at a terminal without echo; otherwise reads standard input. */
  readonly readSecret: (prompt: string) => Promise<string>;
  /** Runs a NovaCron program on this process's streams and returns its exit code. */
  readonly runProgram: (input: {
    readonly script: string; readonly argv: readonly string[];
  }) => Promise<number>;
  /** Attaches the terminal to a VM's console until it ends. */
  readonly joinConsole: (socket: Socket) => Promise<ConsoleEnd>;
}

export interface Context extends ClientContext, Offers {
  readonly world: World;
  readonly client: NovaCron;
  readonly untilInterrupted: UntilInterrupted;
  /** True with --json: nothing but the last line may go to stdout. */
  readonly json: () => boolean;
  /** Registers a command's action, whose result is printed when it resolves. */
  readonly act: <Args extends unknown[]>(
    command: Command, action: (...args: Args) => Promise<CommandResult>,
  ) => Command;
}
