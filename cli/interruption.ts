/** Ctrl-C, for commands that answer it with a result. */

interface Terminal {
  readonly interrupted: Promise<void>;
}

/** Returns the result of `wait`, or null at Ctrl-C, which stops only the waiting. */
export type UntilInterrupted = <T>(wait: (signal: AbortSignal) => Promise<T>) => Promise<T | null>;

/** Of nested waits Ctrl-C ends the innermost, because that knows best what continues. */
export function waitsOf(terminal: Terminal): UntilInterrupted {
  const open: AbortController[] = [];
  return async (wait) => {
    const stop = new AbortController();
    open.push(stop);
    const answer = new Promise<null>((resolve) => void terminal.interrupted.then(() => {
      if (open.at(-1) === stop) resolve(null);
    }));
    try {
      return await Promise.race([wait(stop.signal), answer]);
    } finally {
      open.splice(open.indexOf(stop), 1);
      stop.abort();
    }
  };
}

/** For work on this machine, which must clean up before the command ends. */
export function interruptSignal({ interrupted }: Terminal): AbortSignal {
  const stop = new AbortController();
  void interrupted.then(() => stop.abort());
  return stop.signal;
}
