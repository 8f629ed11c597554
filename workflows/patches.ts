/**
 * Names of changes that a running history would notice, for Temporal's `patched`. One goes when no
 * run that began before it can be open any more.
 */
export const patches = {
  /** A copy is begun afresh only while the history has room for it. */
  attemptsFitHistory: 'attempts-fit-history',
  /** The target is asked once more after Settle: its VMM may have died just before. */
  looksBehindSettle: 'looks-behind-settle',
  /** A move that has met more lost sessions than fit its history goes on as a new run. */
  carriesOn: 'carries-on',
  /** A move whose hand-over was torn begins again under another id of the ledger. */
  handsOverAgain: 'hands-over-again',
  /** A move that begins again between Commit and Settle asks the ledger how it stands. */
  asksUnsettled: 'asks-unsettled',
  /** A move that an evacuation has begun tells it that the VM runs at its target. */
  tellsHandOver: 'tells-hand-over',
  /** It also tells when it is about to hand over, so that the next one gets ready. */
  tellsEnding: 'tells-ending',
  /** A target whose VMM has ended gets another one, once. */
  replacesTarget: 'replaces-target',
  /** Of a target that is silent after its start the ledger is asked once more. */
  asksBehindSilence: 'asks-behind-silence',
  /** Once a move is undone the ledger is asked whether a failover has given its VM away. */
  asksBehindUndoing: 'asks-behind-undoing',
  /** So it is of a target that says behind Settle that the VM is no longer its own. */
  asksBehindSettle: 'asks-behind-settle',
} as const;
