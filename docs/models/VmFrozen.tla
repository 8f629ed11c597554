------------------------------- MODULE VmFrozen -------------------------------
\* The lease of a migration's source after the Commit (docs/design/ownership.md, "Leases").
\* It keeps the source's VMM responsive, and reserves nothing in the ledger. The guard cannot tell
\* it from an owner's lease, so it must end before any lease under which the image runs again.
\* `outer` stands for the lease of the site or the witness, after which the VM may run elsewhere.
EXTENDS Naturals
CONSTANTS Hosts, First, MaxEpoch, Ttl,
          Wrong   \* the rule that is broken, "none" in the real protocol
VARIABLES ledger, \* `source` and `committed` are the source and the new epoch of the last Commit
          host, outer, away
vars == <<ledger, host, outer, away>>

Down(x) == IF x=0 THEN 0 ELSE x-1
Min(x, y) == IF x<y THEN x ELSE y
Max(x, y) == IF x>y THEN x ELSE y
\* `guard`, `owner` and `frozen` are the ticks left of the guard's lease and of the two kinds of
\* answer that may be on their way. `mayRun`: an owner's lease has reached the guard.
Fresh == [running |-> FALSE, mayRun |-> FALSE, guard |-> 0, owner |-> 0, frozen |-> 0]

Init ==
  /\ ledger=[owner |-> First, previous |-> First, epoch |-> 1, phase |-> "owned", wait |-> Ttl,
             source |-> First, committed |-> 0]
  /\ host=[h \in Hosts |-> Fresh] /\ outer=Ttl /\ away=FALSE

Runs(h) == host[h].running /\ host[h].guard>0
Change(h, new) == host'=[host EXCEPT ![h]=new] /\ UNCHANGED <<outer, away>>
Decide(new) == ledger'=new /\ ledger.epoch<MaxEpoch /\ UNCHANGED <<host, outer, away>>
GivenTo(h, phase) ==
  [ledger EXCEPT !.owner=h, !.previous=ledger.owner, !.epoch=@+1, !.phase=phase, !.wait=Ttl]

Tick ==
  /\ ledger'=[ledger EXCEPT !.wait=Down(@)] /\ outer'=Down(outer) /\ UNCHANGED away
  /\ host'=[h \in Hosts |-> [host[h] EXCEPT !.guard=Down(@), !.owner=Down(@),
                                            !.frozen=IF Wrong="sent" THEN @ ELSE Down(@)]]
RenewOuter == ~away /\ outer'=Ttl /\ UNCHANGED <<ledger, host, away>>
RunElsewhere == outer=0 /\ away'=TRUE /\ UNCHANGED <<ledger, host, outer>>

\* ---- The owner ----
\* A target's first renewal follows its Started, which rules out a revert.
Renew(h) ==
  /\ ledger.owner=h /\ ledger.phase#"quiesced" /\ ledger'=[ledger EXCEPT !.wait=Ttl, !.phase="owned"]
  /\ Change(h, [host[h] EXCEPT !.owner=Min(Ttl, outer)])
Hear(h) == host[h].owner>0 /\ UNCHANGED ledger
  /\ Change(h, [host[h] EXCEPT !.guard=Max(@, host[h].owner), !.owner=0, !.mayRun=TRUE])
Resume(h) == host[h].mayRun /\ UNCHANGED ledger /\ Change(h, [host[h] EXCEPT !.running=TRUE])
\* Host rule 1: from here on, only a later answer of the ledger resumes the image.
Quiesce(h) ==
  /\ ledger.owner=h /\ ledger.phase="owned" /\ ledger'=[ledger EXCEPT !.phase="quiesced"]
  /\ Change(h, [host[h] EXCEPT !.running=FALSE, !.mayRun=FALSE, !.owner=0])

\* ---- The source ----
IsFrozen(h) ==
  CASE Wrong="commit" -> ledger.previous=h
    [] Wrong="epoch"  -> ledger.source=h /\ ledger.committed>0
    [] OTHER          -> ledger.source=h /\ ledger.committed=ledger.epoch
RenewFrozen(h) == IsFrozen(h) /\ UNCHANGED ledger
  /\ Change(h, [host[h] EXCEPT !.frozen=IF Wrong="outer" THEN Ttl ELSE Min(Ttl, outer)])
HearFrozen(h) == host[h].frozen>0 /\ UNCHANGED ledger
  /\ Change(h, [host[h] EXCEPT !.guard=Max(@, host[h].frozen), !.frozen=0,
                               !.mayRun=@ \/ Wrong="resume"])

\* ---- The ledger ----
Commit(h) == ledger.phase="quiesced" /\ h#ledger.owner
  /\ Decide([GivenTo(h, "unstarted") EXCEPT !.source=ledger.owner, !.committed=ledger.epoch+1])
Abort == ledger.phase="quiesced" /\ Decide([ledger EXCEPT !.phase="owned"])
Revert == ledger.phase="unstarted" /\ Decide(GivenTo(ledger.source, "owned"))
Failover(h) == ledger.wait=0 /\ Decide(GivenTo(h, "owned"))

Next ==
  \/ Tick \/ RenewOuter \/ RunElsewhere \/ Abort \/ Revert
  \/ \E h \in Hosts: \/ Renew(h) \/ Hear(h) \/ Resume(h) \/ Quiesce(h)
                     \/ RenewFrozen(h) \/ HearFrozen(h) \/ Commit(h) \/ Failover(h)
Spec == Init /\ [][Next]_vars

OneRunning == \A h \in Hosts: Runs(h) => ~away /\ \A g \in Hosts: Runs(g) => g=h
=============================================================================
