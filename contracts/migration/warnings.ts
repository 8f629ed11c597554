/** Things that a migration leaves behind although it succeeds. Pure. */
import { failureReport, type FailureReport } from '../failures.ts';
import type { RunningVm } from '../runner.ts';

/** The folder among a host's VM directories where it keeps disks with snapshots. */
export const snapshotFolder = '.snapshots';

/** Returns a warning for each disk whose internal snapshots stay on the source. */
export const migrationWarnings = ({ disks, host }: RunningVm): readonly FailureReport[] =>
  disks.flatMap(({ name, snapshots }) => (snapshots === undefined ? [] : [
    failureReport('disk/snapshots', `disk ${name} arrives without ${snapshots.join(', ')}; `
      + `${host} keeps its old image in vms/${snapshotFolder} under its stateDir`)]));
