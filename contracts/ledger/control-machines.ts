/** The list of control machines. The ledger has it as one record, and each machine keeps a copy. */
import { z } from 'zod';

/** The ledger's limit on voters. */
export const controlMachineCountMax = 7;
/** Fewer machines tolerate no loss, so the second gets its vote only when the third has come. */
export const tolerantCountMin = 3;

export const controlMachine = z.object({
  /** Its number in the ledger's group. It is never used twice. */
  id: z.int().min(1),
  /** The name of its host. */
  name: z.string().max(253),
  address: z.string().max(253),
});
export type ControlMachine = z.infer<typeof controlMachine>;

export const controlMachines = z.object({
  version: z.literal(1),
  /** The highest id so far. */
  lastId: z.int().min(1),
  /** All of them use the same ports. */
  machines: z.array(controlMachine).min(1).max(controlMachineCountMax),
});
export type ControlMachines = z.infer<typeof controlMachines>;

export const controlMachinesRecord = { of: 'control-machines', name: 'list' } as const;
export const controlMachinesFile = 'control-machines.json';
