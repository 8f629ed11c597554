/**
 * `trial-watchdog.ts STATE_DIR TRIAL_MS PID`: kills its parent, a runner on trial, unless that has
 * come up in time. The launcher starts it, so a new build that hangs cannot disable it.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { readSlots } from './runner-builds.ts';

const [stateDir = '', trialMs, pid] = process.argv.slice(2);
await sleep(Number(trialMs));
const { trial } = await readSlots(stateDir);
if (trial?.hasStarted && process.ppid === Number(pid)) process.kill(process.ppid, 'SIGKILL');
