/**
 * Patch names for Temporal's `patched`, one for each change that a running history would notice. A
 * patch loses its old branch, by `deprecatePatch`, once no supported release and no recorded
 * history takes it. That call stays for as long as a supported release writes the marker.
 */
export const patches = {
  /** A copy restarts in the same run only while the history is short. */
  attemptsFitHistory: 'attempts-fit-history',
  /** The target is polled once more after Settle: its VMM may have died just before. */
  looksBehindSettle: 'looks-behind-settle',
  /** A migration that loses many sessions continues as new. */
  carriesOn: 'carries-on',
  /** An interrupted switchover is retried under a new migration id. */
  handsOverAgain: 'hands-over-again',
  /** A run that restarts between Commit and Settle reads the state from the ledger. */
  asksUnsettled: 'asks-unsettled',
  /** A migration signals its evacuation when the VM runs on the target. */
  tellsHandOver: 'tells-hand-over',
  /** A migration also signals shortly before switchover, so that the next one can prepare. */
  tellsEnding: 'tells-ending',
  /** A target whose VMM has exited is prepared again, once. */
  replacesTarget: 'replaces-target',
  /** The ledger is read again when the target is unreachable after starting the VM. */
  asksBehindSilence: 'asks-behind-silence',
  /** After a rollback the ledger is checked for a failover of the VM. */
  asksBehindUndoing: 'asks-behind-undoing',
  /** The same check runs when the target reports after Settle that it no longer owns the VM. */
  asksBehindSettle: 'asks-behind-settle',
  /** `createVm` checks the spec and resolves its defaults before it records the VM. */
  resolvesSpec: 'resolves-spec',
  /** A migration has no limit of history events, keeps polling, and restores a pause. */
  longMigrations: 'long-migrations',
  /** After a rollback the VM's current host is read from the ledger. */
  readsHostAfterRollback: 'reads-host-after-rollback',
  /** Invalid input fails the workflow before its first step. */
  validatesInput: 'validates-input',
  /** An unsuccessful run ends as Failed or Canceled. */
  closesByOutcome: 'closes-by-outcome',
  /** A migration or evacuation under a foreign workflow id runs as a child. */
  relaysForeignIds: 'relays-foreign-ids',
  /** A cancellation also reaches a child that has continued as new. */
  cancelsLatestRun: 'cancels-latest-run',
  /** A migration without a target leaves the choice to placement; it was invalid before. */
  choosesTarget: 'chooses-target',
  /** A scheduled sweep keeps running. */
  sweepsForHours: 'sweeps-for-hours',
  /** An evacuation's `set` commands return only after its migrations have responded. */
  awaitsSetCommands: 'awaits-set-commands',
  /** An evacuation checks its host before it waits for its window. */
  checksHostBeforeWindow: 'checks-host-before-window',
  /** An evacuation defers a migration that is forecast to outlast the window. */
  forecastsWindow: 'forecasts-window',
  /** A restored pause never reaches the session after a `resume`. */
  keepsResume: 'keeps-resume',
  /** A step that reports a failure is asked to fail, with its result in the details. */
  showsFailedSteps: 'shows-failed-steps',
  /** Maintenance has an activity for each VM. */
  maintainsEachVm: 'maintains-each-vm',
  /** A cloud run is recorded in the ledger first, and a sweep deletes only recorded runs. */
  recordsCloudRuns: 'records-cloud-runs',
  /** A cloud VM gets its cluster's mark at the provider. */
  claimsCloudVms: 'claims-cloud-vms',
  /** A move out of a cloud checks its mark again before it stops the source. */
  rechecksClaims: 'rechecks-claims',
  /** A refused launch is revoked, and another is recorded. */
  replacesLaunches: 'replaces-launches',
  /** Quotas are checked for a whole plan, and for a move out of a cloud. */
  checksCloudQuotas: 'checks-cloud-quotas',
  /** A cloud move stops waiting for a step that an operator has made needless. */
  endsCloudWaits: 'ends-cloud-waits',
  /** A standby discards a failed upload, deletes during a loan, and keeps to a budget. */
  boundsStandbys: 'bounds-standbys',
  /** A host is granted the keys of a VM that it copies or recovers. */
  grantsKeys: 'grants-keys',
  /** A guest that no agent can inspect is judged on a copy of its disks. */
  inspectsGuestCopies: 'inspects-guest-copies',
  /** A failure after a restart does not start the VM again. */
  restartsOnce: 'restarts-once',
  /** The source's own read of the ledger after a switchover replaces `verifyMigration`. */
  takesSourceRead: 'takes-source-read',
  /** An incident's recovery asks before its seal whether somebody has forbidden it. */
  readsVeto: 'reads-veto',
  /** An evacuation counts it as a failed attempt if the VM is down, missing or was rebooted. */
  countsCrashes: 'counts-crashes',
  /** An evacuation plans the VMs behind a wave for which it found no target. */
  plansPastSkips: 'plans-past-skips',
  /** An evacuation sets no timer for a due retry that must wait for another migration. */
  clearsDueRetries: 'clears-due-retries',
  /** Each run of an evacuation surveys the host before it continues as new. */
  surveysFirst: 'surveys-first',
  /** A cancelled run ends, instead of continuing as new or waiting again. */
  keepsLateCancel: 'keeps-late-cancel',
  /** After a failed verification, the ledger says whether the VM was lost or has left. */
  asksAfterFailedVerify: 'asks-after-failed-verify',
  /** If a VM has no host after a rollback, the ledger says whether another site has it. */
  asksWhereVmWent: 'asks-where-vm-went',
} as const;
