------------------------------ MODULE VmNames ------------------------------
(* The ledger forgets old tombstones, but gates and late events remember    *)
(* the epochs of a name for ever. The ledger therefore keeps the highest    *)
(* epoch that it has forgotten, and a name without a record starts above    *)
(* it. An epoch is a pair: its site part, and its host part.                *)
EXTENDS Naturals
CONSTANTS Names, MaxHost, Wrong

VARIABLES
  st,      \* "none", "owned" or "absent", by name
  ep,      \* the epoch in the record
  floor,   \* the host part of the highest forgotten epoch
  used,    \* every epoch that a name has had: gates and late events hold these
  stale    \* those of its earlier VMs
vars == <<st, ep, floor, used, stale>>

Above(a, b) == a[1] > b[1] \/ (a[1] = b[1] /\ a[2] > b[2])
Max(a, b) == IF a > b THEN a ELSE b

Init == /\ st = [n \in Names |-> "none"] /\ ep = [n \in Names |-> <<0, 0>>] /\ floor = 0
        /\ used = [n \in Names |-> {}] /\ stale = [n \in Names |-> {}]

Take(n, e) == /\ e[2] <= MaxHost
              /\ st' = [st EXCEPT ![n] = "owned"] /\ ep' = [ep EXCEPT ![n] = e]
              /\ used' = [used EXCEPT ![n] = @ \cup {e}] /\ UNCHANGED <<floor, stale>>

Last(n) == IF st[n] = "none" THEN <<0, floor>> ELSE ep[n]

Create(n) == st[n] # "owned" /\ Take(n, <<Last(n)[1], Last(n)[2] + 1>>)
\* The group of sites gives the VM to this site.
CreateForSite(n) == st[n] # "owned" /\ Last(n)[1] = 0 /\ Take(n, <<1, 1>>)
\* A migration, restart or failover.
Raise(n) == st[n] = "owned" /\ Take(n, <<ep[n][1], ep[n][2] + 1>>)
Delete(n) == /\ st[n] = "owned" /\ st' = [st EXCEPT ![n] = "absent"]
             /\ stale' = [stale EXCEPT ![n] = used[n]] /\ UNCHANGED <<ep, floor, used>>
Forget(n) == /\ st[n] = "absent" /\ (ep[n][1] = 0 \/ Wrong = "site")
             /\ st' = [st EXCEPT ![n] = "none"] /\ ep' = [ep EXCEPT ![n] = <<0, 0>>]
             /\ floor' = IF Wrong = "last" THEN ep[n][2] ELSE Max(floor, ep[n][2])
             /\ UNCHANGED <<used, stale>>

Next == \E n \in Names : Create(n) \/ CreateForSite(n) \/ Raise(n) \/ Delete(n) \/ Forget(n)
Spec == Init /\ [][Next]_vars

\* So every gate lets the new VM pass, and the ledger refuses every event of an earlier one.
EpochsRise == \A n \in Names : st[n] = "owned" => \A e \in stale[n] : Above(ep[n], e)
=============================================================================
