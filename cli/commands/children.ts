/** Commands that run as separate programs: `demo`, `doctor` and the test programs. */
import type { Command } from 'commander';
import { isCheckout } from '../../lib/installation.ts';
import type { Context } from '../context.ts';

/** Source path of each program. They print their own results, also with `--json`. */
export const childPrograms = {
  demo: { script: 'lab/demo/main.ts',
    about: 'start a lab on this machine and live-migrate a database VM; --down removes it' },
  bench: { script: 'lab/bench/main.ts',
    about: 'benchmark live migration against QEMU\'s own, interleaved and measured externally' },
  faults: { script: 'lab/faults/main.ts',
    about: 'inject faults into migrations or recoveries and check the result externally' },
  soak: { script: 'lab/soak/main.ts',
    about: 'run migrations or a mixed load for a long time and report resource growth' },
  sim: { script: 'lab/sim/main.ts',
    about: 'simulate consensus groups under faults, checking invariants after each step' },
  histories: { script: 'lab/histories/main.ts',
    about: 'run a three-member ledger under faults; an external checker verifies the histories' },
  maelstrom: { script: 'lab/maelstrom/main.ts',
    about: 'run one node for Maelstrom, the distributed-systems test bench' },
  attack: { script: 'lab/attack/main.ts',
    about: 'run Byzantine replicas in a consensus group and report which are detected' },
  doctor: { script: 'infra/doctor/main.ts',
    about: 'check what this machine supports and what to fix' },
} as const;

const operatorPrograms: readonly string[] = ['demo', 'doctor'];

/**
 * Passes all arguments after the name to the program. `onExit` receives its exit code, since the
 * program prints its own result. Test programs are left out of the top-level help.
 */
export function addChildCommands(
  { program, context, onExit }: {
    readonly program: Command; readonly context: Context; readonly onExit: (code: number) => void;
  },
): void {
  for (const [name, { script, about }] of Object.entries(childPrograms)) {
    program.command(`${name} [arguments...]`, { hidden: !operatorPrograms.includes(name) })
      .description(`${about} (\`novacron ${name} --help\` lists its options)`)
      .allowUnknownOption().helpOption(false)
      .action(async (argv: string[]) => {
        const given = context.json() && !argv.includes('--json') ? [...argv, '--json'] : argv;
        // A checkout is set up by `npm run demo`; a package gets QEMU, Temporal and a guest here.
        onExit(await context.world.runProgram(name === 'demo' && !isCheckout
          ? { script: 'infra/bootstrap/main.mjs', argv: ['--then', name, '--', ...given] }
          : { script, argv: given }));
      });
  }
}
