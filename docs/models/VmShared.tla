------------------------------- MODULE VmShared -------------------------------
\* A VM that runs comes under the group of sites, and leaves it again (docs/design/ownership.md). It is at
\* site A, which may let B take it over; from then on its hosts' leases end with A's own. Whoever is
\* in the middle of either may stand still, and be followed by others: what it says comes late.
EXTENDS Naturals, FiniteSets
CONSTANTS MaxNamed, MaxLease,
          TtlS, TtlH,   \* how long a lease of a site and one of a host is, in ticks
          Drift,        \* how much longer the slowest clock makes it
          Wrong         \* the rule that is broken, "none" in the real protocol
VARIABLES own,          \* the group: whose it is
          mayFollow,    \* whether A lets B take it over
          named, since, \* how often A has changed that, and A's lease when it did so last
          lease, swait, \* A's leases so far, and ticks until the others call the last one over
          site,         \* A's ledger: what is left of A's lease,
          shared,       \* whether hosts' leases of this VM end with it,
          allowed,      \* up to which count B may be named,
          ceded,        \* and whether it has let go of the VM
          says, goes,   \* counts for which somebody may still name B, and may still take the VM out
          host          \* ticks for which A's host may run it
vars == <<own, mayFollow, named, since, lease, swait, site, shared, allowed, ceded, says, goes, host>>
Group == <<own, mayFollow, named, since, lease, swait>>
Ledger == <<site, shared, allowed, ceded>>

SiteMax == TtlS+Drift
HostMax == TtlH+Drift
Min(x, y) == IF x<y THEN x ELSE y
Down(x) == IF x=0 THEN 0 ELSE x-1

\* A may have been cut off for long: its last lease is over.
Init ==
  /\ own="A" /\ mayFollow=FALSE /\ named=0 /\ since=0 /\ lease=1 /\ swait=0
  /\ site=0 /\ shared=FALSE /\ allowed=0 /\ ceded=FALSE /\ says={} /\ goes={} /\ host=HostMax
Tick ==
  /\ swait'=Down(swait) /\ site'=Down(site) /\ host'=Down(host)
  /\ UNCHANGED <<own, mayFollow, named, since, lease, shared, allowed, ceded, says, goes>>

\* Given to a ledger that knows what A has lost. The answer may get lost.
RenewSite ==
  /\ lease<MaxLease /\ (own="A" \/ ceded)
  /\ lease'=lease+1 /\ swait'=SiteMax /\ site' \in {site, SiteMax}
  /\ UNCHANGED <<own, mayFollow, named, since, shared, allowed, ceded, says, goes, host>>
RenewHost ==
  /\ ~ceded /\ host'=IF shared THEN Min(HostMax, site) ELSE HostMax
  /\ UNCHANGED <<Group, Ledger, says, goes>>
Cede ==
  /\ shared /\ own="B" /\ ceded'=TRUE
  /\ UNCHANGED <<Group, site, shared, allowed, says, goes, host>>

\* In: the ledger first, which allows that B is named once, then the group.
Share(n) ==
  /\ n<=named /\ ~ceded /\ shared'=TRUE /\ says'=says \cup {n}
  /\ allowed'=IF shared /\ allowed>n THEN allowed ELSE n+1
  /\ UNCHANGED <<Group, site, ceded, goes, host>>
Name(n) ==
  /\ n \in says /\ (n=named \/ Wrong="late") /\ named<MaxNamed /\ own="A"
  /\ mayFollow'=TRUE /\ named'=named+1 /\ since'=lease
  /\ UNCHANGED <<own, lease, swait, Ledger, says, goes, host>>
\* Out: the group first, which may have nobody named, then the ledger, unless it has allowed a later
\* change.
Drop ==
  /\ own="A" /\ mayFollow'=FALSE
  /\ \/ /\ named<MaxNamed /\ named'=named+1 /\ since'=lease
     \/ ~mayFollow /\ UNCHANGED <<named, since>>
  /\ goes'=goes \cup {named'}
  /\ UNCHANGED <<own, lease, swait, Ledger, says, host>>
Leave(n) ==
  /\ n \in goes /\ shared /\ ~ceded /\ (allowed<=n \/ Wrong="again")
  /\ shared'=FALSE /\ UNCHANGED <<Group, site, allowed, ceded, says, goes, host>>

\* The lease that is over has to be one that A got after it had named B.
FailSite ==
  /\ own="A" /\ mayFollow /\ swait=0 /\ (lease>since \/ Wrong="since")
  /\ own'="B" /\ UNCHANGED <<mayFollow, named, since, lease, swait, Ledger, says, goes, host>>

Next ==
  \/ Tick \/ RenewSite \/ RenewHost \/ Cede \/ Drop \/ FailSite
  \/ \E n \in 0..MaxNamed: Share(n) \/ Name(n) \/ Leave(n)
Spec == Init /\ [][Next]_vars

OneRunning == own="B" => host=0
=============================================================================
