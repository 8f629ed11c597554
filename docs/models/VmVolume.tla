------------------------------- MODULE VmVolume -------------------------------
\* Who may use a shared volume (docs/operations/shared-volumes.md). The ledger signs a permit for each state of
\* the VM, and the gate keeps the newest that it was shown. Hosts follow no rule: any of them may make
\* any request, and show any permit that was ever signed. An epoch belongs to one ledger (VmSites), so
\* one ledger stands for those of all sites.
EXTENDS Naturals
CONSTANTS Hosts, None, MaxEpoch, MaxTurn,
          Wrong       \* the rule that is broken, "none" in the real protocol
VARIABLES entry,      \* the ledger's entry, which is also the content of a permit
          signed,     \* all permits so far
          kept,       \* the gate's durable permit; Blank leaves the volume open to all hosts
          fence,      \* the gate's durable epoch
          lanes,      \* open connections
          newest      \* history: the newest permit that the gate has accepted
vars == <<entry, signed, kept, fence, lanes, newest>>

Permit(e, t, o, g) == [epoch |-> e, turn |-> t, owner |-> o, target |-> g]
Blank == Permit(0, 0, None, None)
After(p, q) == p.epoch > q.epoch \/ (p.epoch = q.epoch /\ p.turn > q.turn)

\* The gate may start from an epoch that a release without permits stored.
Init ==
  /\ entry = Permit(1, 0, CHOOSE h \in Hosts: TRUE, None) /\ signed = {entry}
  /\ kept = Blank /\ newest = Blank /\ fence \in 0..1 /\ lanes = {}

Record(p) ==
  /\ p.epoch <= MaxEpoch /\ p.turn <= MaxTurn
  /\ entry' = p /\ signed' = signed \cup {p} /\ UNCHANGED <<kept, fence, lanes, newest>>
Prepare(h) ==
  /\ entry.owner \notin {None, h} /\ entry.target = None
  /\ Record([entry EXCEPT !.turn = @+1, !.target = h])
Abort == entry.target # None /\ Record([entry EXCEPT !.turn = @+1, !.target = None])
\* Delete, or cede to another site.
Release == entry.owner # None /\ Record(Permit(entry.epoch, entry.turn+1, None, None))
\* Commit, revert, restart, failover, a restored ledger's first start, or a new VM of the same name.
Assign(h) == Record(Permit(entry.epoch+1, 0, h, None))

Lane(h, kind, e) == [host |-> h, kind |-> kind, epoch |-> e]
Owns(p, h, e) == p.owner = h /\ p.epoch = e
Names(p, l) == IF l.kind = "open" THEN Owns(p, l.host, l.epoch) ELSE l.host \in {p.owner, p.target}
Admits(p, l) == p = Blank \/ Names(p, l) \/ Wrong = l.kind

Show(p) ==
  /\ p.epoch >= fence
  /\ After(p, kept) \/ (Wrong = "turn" /\ p.epoch = kept.epoch)
  /\ kept' = p /\ newest' = IF After(p, newest) THEN p ELSE newest
  /\ lanes' = {l \in lanes: Admits(p, l) \/ Wrong = "cut"}
  /\ UNCHANGED <<entry, signed, fence>>
Raise(h, e) ==
  /\ e > fence /\ (kept = Blank \/ Owns(kept, h, e) \/ (Wrong = "raise" /\ h = kept.owner))
  /\ fence' = e /\ lanes' = {} /\ UNCHANGED <<entry, signed, kept, newest>>
Connect(l) ==
  /\ Admits(kept, l) /\ lanes' = lanes \cup {l} /\ UNCHANGED <<entry, signed, kept, fence, newest>>
RestartGate ==
  /\ lanes' = {} /\ kept' = IF Wrong = "forget" THEN Blank ELSE kept
  /\ UNCHANGED <<entry, signed, fence, newest>>

Next ==
  \/ Abort \/ Release \/ RestartGate \/ \E p \in signed: Show(p)
  \/ \E h \in Hosts: \/ Prepare(h) \/ Assign(h) \/ \E e \in 1..MaxEpoch: Raise(h, e)
                     \/ \E kind \in {"open", "view"}: Connect(Lane(h, kind, fence))
Spec == Init /\ [][Next]_vars

\* From its first permit on, the gate serves only the hosts that its newest permit names.
OnlyPermitted == newest # Blank => \A l \in lanes: Names(newest, l)
\* No host can raise the gate out of the ledger's reach.
NoLockOut == newest # Blank => fence <= entry.epoch
\* An owner that has raised the gate can always reconnect, without the ledger.
OwnerKeepsDisk ==
  (entry.owner # None /\ fence = entry.epoch) => Admits(kept, Lane(entry.owner, "open", fence))
=============================================================================
