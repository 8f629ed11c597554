---------------------------- MODULE VmCloudClaim -----------------------------
\* One cloud VM and several clusters, which share only its mark at the provider. Any of their ledgers
\* may name the VM: from before marks existed, from a backup, or after a takeover.
\* Assumed: an operator adopts no source that a move has left, and deletes none while a cluster that
\* has lost its mark is still moving it; no takeover falls between a check of the mark and its step.
EXTENDS Naturals, FiniteSets
CONSTANTS Clusters, Without
VARIABLES holder,  \* a cluster, or "none"
          power,   \* "run", "off" or "gone"
          state    \* by cluster: "unaware", "manages", "moving", or "home" once its own copy runs
vars == <<holder,power,state>>

Init == holder="none" /\ power="run" /\ state \in [Clusters -> {"unaware","manages"}]

Step(c, from, to) == state[c]=from /\ state'=[state EXCEPT ![c]=to]
MayClaim(c) == holder \in {"none", c}
NoneHome == \A c \in Clusters: state[c]#"home"

Adopt(c) == /\ NoneHome /\ power#"gone" /\ MayClaim(c) /\ holder'=c
            /\ Step(c, "unaware", "manages") /\ UNCHANGED power
TakeMark == holder#"none" /\ holder'="none" /\ UNCHANGED <<power,state>>
Release(c) == Step(c, "manages", "unaware") /\ UNCHANGED <<holder,power>>
Unclaim(c) == holder=c /\ state[c]#"moving" /\ holder'="none" /\ UNCHANGED <<power,state>>
\* A stopped VM without a mark may be the source that another cluster's move has left.
Open(c) == /\ power#"gone" /\ (MayClaim(c) \/ Without="move")
           /\ holder#"none" \/ power="run" \/ Without="stopped"
           /\ holder'=c /\ Step(c, "manages", "moving") /\ UNCHANGED power
\* No mark is not enough: a cluster that took the VM removes its own after it has moved the VM away.
StillHolds(c, step) == holder=c \/ (Without=step /\ holder="none")
Stop(c) == state[c]="moving" /\ holder=c /\ power'="off" /\ UNCHANGED <<holder,state>>
Undo(c) == /\ power#"gone" /\ power'=(IF StillHolds(c, "undo") THEN "run" ELSE power)
           /\ Step(c, "moving", "manages") /\ UNCHANGED holder
Settle(c) == /\ power="off" /\ StillHolds(c, "settle")
             /\ Step(c, "moving", "home") /\ UNCHANGED <<holder,power>>
Sweep(c) == /\ state[c] \in {"unaware","home"} /\ (MayClaim(c) \/ Without="sweep")
            /\ \A d \in Clusters: state[d]="moving" => holder=d
            /\ power'="gone" /\ holder'="none" /\ UNCHANGED state

Next == TakeMark \/ \E c \in Clusters:
          Adopt(c) \/ Release(c) \/ Unclaim(c) \/ Open(c) \/ Stop(c) \/ Undo(c) \/ Settle(c) \/ Sweep(c)
Spec == Init /\ [][Next]_vars

OneRunning == Cardinality({c \in Clusters: state[c]="home"}) + (IF power="run" THEN 1 ELSE 0) <= 1
SourceKept == \A c \in Clusters: state[c]="moving" => power#"gone"
=============================================================================
