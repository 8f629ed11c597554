------------------------------- MODULE VmRestore -------------------------------
\* The ledger is replaced by an earlier copy of itself, with or without anybody saying so
\* (docs/design/restored-ledger.md). One VM. Each host stores the last entry that it saw, with its
\* position in the log. The ledger holds the VM until those entries tell where it is.
EXTENDS Naturals
CONSTANTS Hosts, First, None,
          MaxLines, MaxWrites,
          Shared,     \* whether the disk is a shared volume, so that the VM can fail over
          Silent,     \* whether the ledger may go back unannounced
          Wrong       \* the rule that is broken, "none" in the real protocol
VARIABLES entry,      \* the ledger: the VM's entry,
          history,    \* the positions that it has written,
          held,       \* whether it holds the VM,
          heard,      \* and the hosts that have reported since
          line,       \* the last position that any copy of the ledger has written
          backup,     \* the earlier copy, once it is taken
          seen,       \* each host: the entry that it has stored,
          connected,  \* whether it has shown its position to this copy of the ledger,
          disk,       \* the number of writes on its disk, 0 without one,
          running,    \* and whether it runs the VM
          writes,     \* the guest's writes so far
          deleted,    \* a user has asked for the VM's deletion
          harm        \* a VM has started from an old disk, or the ledger has ended a running one
Ledger == <<entry, history, line>>
Restore == <<held, heard, backup, connected>>
Guest == <<disk, running, writes, harm>>
vars == <<Ledger, Restore, Guest, seen, deleted>>

Origin == [epoch |-> 1, owner |-> First, peer |-> None, phase |-> "owned", started |-> FALSE,
           line |-> 1]
Blank == [Origin EXCEPT !.epoch = 0, !.owner = None]
Init ==
  /\ entry = Origin /\ history = {1} /\ line = 1 /\ held = FALSE /\ heard = {}
  /\ backup = [state |-> "none"]
  /\ seen = [h \in Hosts |-> IF h = First THEN Origin ELSE Blank]
  /\ connected = Hosts /\ disk = [h \in Hosts |-> IF h = First THEN 1 ELSE 0]
  /\ running = {} /\ writes = 1 /\ deleted = FALSE /\ harm = "none"

Write(e) ==
  /\ line < MaxLines /\ line' = line+1 /\ history' = history \cup {line+1}
  /\ entry' = [e EXCEPT !.line = line+1]
\* The ledger answers a host only after it has seen its position, and says nothing of a held VM.
Answers(h) == h \in connected /\ (~held \/ Wrong = "hold")
\* The host stores the verdict before it acts on it.
Propose(h, e) ==
  /\ Answers(h) /\ Write(e) /\ UNCHANGED <<Restore, deleted>>
  /\ seen' = IF Wrong = "store" THEN seen ELSE [seen EXCEPT ![h] = entry']
Control(e) == ~held /\ Write(e) /\ UNCHANGED <<Restore, Guest, seen>>
IsOpen(e) == e.phase \in {"preparing", "quiesced", "unsettled"}
Parties(e) == (IF IsOpen(e) THEN {e.owner, e.peer} ELSE {e.owner}) \ {None}

Read(h) ==
  /\ Answers(h) /\ seen' = [seen EXCEPT ![h] = entry]
  /\ UNCHANGED <<Ledger, Restore, Guest, deleted>>
Retire(h) ==
  /\ Answers(h) /\ disk[h] > 0 /\ h \notin Parties(entry)
  /\ disk' = [disk EXCEPT ![h] = 0] /\ running' = running \ {h}
  /\ harm' = IF h \in running /\ ~deleted THEN "ended" ELSE harm
  /\ seen' = [seen EXCEPT ![h] = entry]
  /\ UNCHANGED <<Ledger, Restore, writes, deleted>>
Start(h) ==
  /\ entry.owner = h /\ entry.phase \in {"owned", "unsettled"} /\ h \notin running
  /\ (Shared \/ disk[h] > 0) /\ writes < MaxWrites
  /\ Propose(h, IF entry.started THEN [entry EXCEPT !.epoch = @+1, !.phase = "owned"]
                ELSE [entry EXCEPT !.started = TRUE])
  /\ running' = running \cup {h} /\ writes' = writes+1 /\ disk' = [disk EXCEPT ![h] = writes+1]
  /\ harm' = IF ~Shared /\ disk[h] # writes THEN "stale" ELSE harm
Stop(h) ==
  /\ h \in running /\ running' = running \ {h}
  /\ UNCHANGED <<Ledger, Restore, seen, disk, writes, harm, deleted>>

Prepare(t) ==
  /\ entry.phase = "owned" /\ t # entry.owner /\ UNCHANGED deleted
  /\ Control([entry EXCEPT !.phase = "preparing", !.peer = t])
Quiesce(h) ==
  /\ entry.phase = "preparing" /\ entry.owner = h /\ disk[h] > 0
  /\ Propose(h, [entry EXCEPT !.phase = "quiesced"])
  /\ running' = running \ {h} /\ UNCHANGED <<disk, writes, harm>>
Commit(t) ==
  /\ entry.phase = "quiesced" /\ entry.peer = t /\ disk[entry.owner] > 0
  /\ Propose(t, [entry EXCEPT !.phase = "unsettled", !.epoch = @+1, !.owner = t,
                              !.peer = entry.owner, !.started = FALSE])
  /\ disk' = [disk EXCEPT ![t] = disk[entry.owner]] /\ running' = running \ {t}
  /\ UNCHANGED <<writes, harm>>
Abort ==
  /\ entry.phase \in {"preparing", "quiesced"} /\ UNCHANGED deleted
  /\ Control([entry EXCEPT !.phase = "owned"])
Revert ==
  /\ entry.phase = "unsettled" /\ ~entry.started /\ UNCHANGED deleted
  /\ Control([entry EXCEPT !.phase = "owned", !.epoch = @+1, !.owner = entry.peer])
Settle ==
  /\ entry.phase = "unsettled" /\ entry.started /\ UNCHANGED deleted
  /\ Control([entry EXCEPT !.phase = "owned"])
Delete ==
  /\ entry.phase = "owned" /\ entry.owner \notin running /\ deleted' = TRUE
  /\ Control([entry EXCEPT !.phase = "absent", !.owner = None])
\* The owner is fenced, and need not learn of it.
Failover(t) ==
  /\ Shared /\ entry.phase = "owned" /\ entry.owner \notin running \cup {t} /\ UNCHANGED deleted
  /\ Control([entry EXCEPT !.epoch = @+1, !.owner = t, !.started = FALSE])

Backup ==
  /\ backup.state = "none" /\ backup' = [state |-> "taken", entry |-> entry, history |-> history]
  /\ UNCHANGED <<Ledger, held, heard, connected, Guest, seen, deleted>>
\* A copy from inside a switchover looks like a ledger that crashed there, and such a ledger must
\* return the VM to its source without the target. It is safe only if somebody says that it is old.
InSwitchover(e) == e.phase = "quiesced" \/ (e.phase = "unsettled" /\ ~e.started)
GoBack(announced) ==
  /\ backup.state = "taken"
  /\ announced \/ (Silent /\ (~InSwitchover(backup.entry) \/ Wrong = "switchover"))
  /\ entry' = backup.entry /\ history' = backup.history /\ backup' = [state |-> "used"]
  /\ held' = announced /\ heard' = {} /\ connected' = {}
  /\ UNCHANGED <<line, Guest, seen, deleted>>

IsLost(h) == seen[h].line \notin history
\* The first lost position holds the VM, and makes every other host connect and report again.
Connect(h) ==
  /\ h \notin connected
  /\ IF ~held /\ IsLost(h) /\ Wrong # "notice"
       THEN held' = TRUE /\ heard' = {h} /\ connected' = {h}
       ELSE /\ held' = held /\ connected' = connected \cup {h}
            /\ heard' = IF held THEN heard \cup {h} ELSE heard
  /\ UNCHANGED <<Ledger, backup, Guest, seen, deleted>>

Candidates == {entry} \cup {seen[h] : h \in {g \in heard : IsLost(g)}}
\* Within an epoch the later line wins, also if the ledger wrote it after it had gone back.
Rank(e) == IF Wrong = "epoch" THEN 100 - e.epoch
           ELSE 100*e.epoch + (IF e.started THEN 50 ELSE 0) + e.line
Newest == CHOOSE e \in Candidates : \A f \in Candidates : Rank(f) <= Rank(e)
\* Local disks leave a host only with its help, so the trail of owners is enough. A failover leaves
\* no trail, unless the owner still runs the VM.
Needed ==
  IF Shared /\ Newest.owner \notin running /\ Wrong # "all" THEN Hosts
  ELSE IF Wrong = "trail" THEN Parties(entry) ELSE UNION {Parties(e) : e \in Candidates}
\* The product also stops for an operator when two hosts claim the VM. That only waits longer.
Release ==
  /\ held /\ (Needed \subseteq heard \/ Wrong = "wait") /\ held' = FALSE /\ Write(Newest)
  /\ UNCHANGED <<heard, backup, connected, Guest, seen, deleted>>

Next ==
  \/ Abort \/ Revert \/ Settle \/ Delete \/ Backup \/ Release \/ \E a \in BOOLEAN : GoBack(a)
  \/ \E h \in Hosts : \/ Read(h) \/ Retire(h) \/ Start(h) \/ Stop(h) \/ Connect(h)
                      \/ Prepare(h) \/ Quiesce(h) \/ Commit(h) \/ Failover(h)
Spec == Init /\ [][Next]_vars

OneRunning == \A g, h \in running : g = h
NewestDiskKept == Shared \/ deleted \/ \E h \in Hosts : disk[h] = writes
NoOldDiskStarts == harm # "stale"
RunningVmKept == harm # "ended"
\* Violated on purpose: the bounds reach a VM that runs on a host that the backup does not name.
NeverReconciled == ~(backup.state = "used" /\ ~held /\ heard # {} /\ entry.owner # First
                     /\ entry.owner \in running)
=============================================================================
