---------------------------- MODULE VmCloudClaim -----------------------------
\* One cloud VM and several clusters, which share only its mark at the provider. Any of their ledgers
\* may name the VM: from before marks existed, from a backup, or after a takeover.
\* A move stops the VM and then reads the mark; a takeover sets the mark and then reads the power.
\* So one of them sees the other, however long either stalls.
\* Assumed: reads are current, and takeovers come one at a time. An operator neither starts nor adopts
\* an unmarked source that a move has left, and resumes a held move only if no other copy exists.
\* No takeover falls between the check of the mark and the start in Undo, or the deletion in Sweep:
\* those requests cannot depend on the mark. Without="prompt" shows what a late start does.
EXTENDS Naturals, FiniteSets
CONSTANTS Clusters, Without
VARIABLES holder,  \* a cluster, or "none"
          former,  \* the holder before the takeover that is under way, or "none"
          power,   \* "run", "off", "swept", or "deleted" by anyone else
          state    \* by cluster: "unaware", "taking", "manages", "moving", "starting",
                   \* "cleared" after the last check, or "home" once its own copy has its network
vars == <<holder,former,power,state>>

Init == /\ holder="none" /\ former="none" /\ power="run"
        /\ state \in [Clusters -> {"unaware","manages"}]

Step(c, from, to) == state[c]=from /\ state'=[state EXCEPT ![c]=to]
MayClaim(c) == holder \in {"none", c}
Exists == power \in {"run","off"}
NoCopy == \A c \in Clusters: state[c] \notin {"cleared","home"}

Adopt(c) == /\ NoCopy /\ former="none" /\ Exists /\ MayClaim(c) /\ holder'=c
            /\ Step(c, "unaware", "manages") /\ UNCHANGED <<former,power>>
Take(c) == /\ ~MayClaim(c) /\ former="none" /\ former'=holder /\ holder'=c
           /\ Step(c, "unaware", "taking") /\ UNCHANGED power
Keep(c) == /\ power="run" \/ Without="running"
           /\ former'="none" /\ Step(c, "taking", "manages") /\ UNCHANGED <<holder,power>>
GiveBack(c) == /\ holder'=(IF holder=c THEN former ELSE holder) /\ former'="none"
               /\ Step(c, "taking", "unaware") /\ UNCHANGED power
LoseMark == holder#"none" /\ holder'="none" /\ UNCHANGED <<former,power,state>>
Delete == Exists /\ power'="deleted" /\ holder'="none" /\ UNCHANGED <<former,state>>
Release(c) == Step(c, "manages", "unaware") /\ UNCHANGED <<holder,former,power>>
\* A stopped VM without a mark may be the source that another cluster's move has left.
Open(c) == /\ Exists /\ (MayClaim(c) \/ Without="move")
           /\ holder#"none" \/ power="run" \/ Without="stopped"
           /\ holder'=c /\ Step(c, "manages", "moving") /\ UNCHANGED <<former,power>>
\* No mark is not enough: a cluster that took the VM removes its own after it has moved the VM away.
StillHolds(c, step) == holder=c \/ (Without=step /\ holder="none")
\* The request may arrive after a takeover.
Stop(c) == state[c]="moving" /\ Exists /\ power'="off" /\ UNCHANGED <<holder,former,state>>
Undo(c) == /\ power'=(IF Exists /\ StillHolds(c, "undo") THEN "run" ELSE power)
           /\ Step(c, "moving", "manages") /\ UNCHANGED <<holder,former>>
StallUndo(c) == /\ Without="prompt" /\ holder=c
                /\ Step(c, "moving", "starting") /\ UNCHANGED <<holder,former,power>>
StartLate(c) == Exists /\ power'="run" /\ Step(c, "starting", "manages") /\ UNCHANGED <<holder,former>>
\* The mark goes with a deleted VM, so the move is held for the operator's word.
Clear(c) == /\ \/ power="off" /\ StillHolds(c, "settle")
               \/ ~Exists /\ (NoCopy \/ Without="hold")
            /\ Step(c, "moving", "cleared") /\ UNCHANGED <<holder,former,power>>
Settle(c) == Step(c, "cleared", "home") /\ UNCHANGED <<holder,former,power>>
\* A sweep under a move that has lost its mark is a Delete.
Sweep(c) == /\ Exists /\ state[c] \in {"unaware","home"} /\ (MayClaim(c) \/ Without="sweep")
            /\ \A d \in Clusters: state[d]="moving" => holder=d
            /\ power'="swept" /\ holder'="none" /\ UNCHANGED <<former,state>>

Next == \/ LoseMark \/ Delete
        \/ \E c \in Clusters: \/ Adopt(c) \/ Take(c) \/ Keep(c) \/ GiveBack(c) \/ Release(c) \/ Sweep(c)
                              \/ Open(c) \/ Stop(c) \/ Clear(c) \/ Settle(c)
                              \/ Undo(c) \/ StallUndo(c) \/ StartLate(c)
Spec == Init /\ [][Next]_vars

OneRunning == Cardinality({c \in Clusters: state[c]="home"}) + (IF power="run" THEN 1 ELSE 0) <= 1
SourceKept == \A c \in Clusters: state[c]="moving" => power#"swept"
=============================================================================
