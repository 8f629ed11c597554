-------------------------------- MODULE VmDns --------------------------------
\* One DNS name of a VM that passes between clusters. A cluster that has lost the VM keeps its old
\* ledger and its key. Its updates may arrive at any later time, and their answers may be lost.
\* Left out: the removal of names, and a zone or ledger that is restored from a backup.
EXTENDS Naturals
CONSTANTS Clusters, MaxWin, MaxSerial, Without
VARIABLES win,     \* by cluster: the number of its last tenure; 1 is the creator's, 0 is none
          sealed,  \* the clusters that learn of their loss from a seal or the group of sites
          owner,   \* the owner record
          held,    \* by cluster: the win and serial of its last confirmed update
          read,    \* by cluster: the owner record that its worker has read
          sent,    \* all updates
          leadsTo, \* the tenure whose address the name has
          newest   \* the highest that it has had
vars == <<win,sealed,owner,held,read,sent,leadsTo,newest>>

Free == [cluster |-> "none", serial |-> 0]
Max(a, b) == IF a > b THEN a ELSE b
Current == CHOOSE c \in Clusters: \A d \in Clusters: win[c] >= win[d]

Init == /\ win = [c \in Clusters |-> IF c = "a" THEN 1 ELSE 0] /\ sealed = {} /\ owner = Free
        /\ held = [c \in Clusters |-> [win |-> 0, serial |-> 0]]
        /\ read = [c \in Clusters |-> Free] /\ sent = {} /\ leadsTo = 0 /\ newest = 0

Win(c) == /\ c # Current /\ win[Current] < MaxWin /\ win' = [win EXCEPT ![c] = win[Current] + 1]
          /\ UNCHANGED <<owner,held,read,sent,leadsTo,newest>>
Recover(c) == Win(c) /\ sealed' = (sealed \cup {Current}) \ {c}
\* Nobody tells the loser of an adoption. Assumed: it had published the name.
Adopt(c) == Win(c) /\ held[Current].win = win[Current] /\ sealed' = sealed \ {c}

Read(c) == /\ win[c] > 0 /\ read' = [read EXCEPT ![c] = owner]
           /\ UNCHANGED <<win,sealed,owner,held,sent,leadsTo,newest>>

IsOwnWrite(c) == read[c] = [cluster |-> c, serial |-> held[c].serial]
MayTakeOver(c) == win[c] > 1 /\ (held[c].win # win[c] \/ read[c].serial < held[c].serial)
NextSerial(c) == IF Without = "serial" /\ read[c].cluster = c THEN read[c].serial
                 ELSE Max(read[c].serial, held[c].serial) + 1
Send(c) == /\ win[c] > 0 /\ NextSerial(c) <= MaxSerial
           /\ IsOwnWrite(c) \/ c \notin sealed \/ Without = "seal"
           /\ read[c].cluster \in {"none", c} \/ MayTakeOver(c) \/ Without = "once"
           /\ sent' = sent \cup
                {[cluster |-> c, ifOwner |-> read[c], serial |-> NextSerial(c), win |-> win[c]]}
           /\ UNCHANGED <<win,sealed,owner,held,read,leadsTo,newest>>

Apply(u) == /\ owner = u.ifOwner \/ Without = "condition"
            /\ owner' = [cluster |-> u.cluster, serial |-> u.serial]
            /\ leadsTo' = u.win /\ newest' = Max(newest, u.win)
            /\ held' \in {held, [held EXCEPT ![u.cluster] = [win |-> u.win, serial |-> u.serial]]}
            /\ UNCHANGED <<win,sealed,read,sent>>

Next == \/ \E c \in Clusters: Recover(c) \/ Adopt(c) \/ Read(c) \/ Send(c)
        \/ \E u \in sent: Apply(u)
Spec == Init /\ [][Next]_vars

NeverTakenBack == leadsTo = newest
NoLockOut == owner.cluster \in {"none", Current} \/ held[Current].win # win[Current]
=============================================================================
