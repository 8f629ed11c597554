------------------------------ MODULE VmAutonomy ------------------------------
\* A VM with `autonomy: local` (docs/design/ownership.md). Its host E boots it from a durable permit,
\* with neither ledger nor store. The VM may leave by a live or offline migration, be deleted and
\* created again elsewhere, or be recovered from a replica. Power and link fail at any time.
EXTENDS Naturals
CONSTANTS MaxMove, MaxBoot,
          Wrong         \* the rule that is broken, "none" in the real protocol
VARIABLES own,          \* the ledger: "E", or "other" once any other host may run the VM
          phase,        \* "owned", "live" or "offline": the open migration
          move,         \* migrations so far; the last one is the open one
          quiesced, desired,
          started,      \* the boot that the ledger has recorded
          permit,       \* on E's disk: the permit,
          ended,        \* the migration that had ended when the permit was written,
          note,         \* and the last migration for which E began a switchover
          power, link,  \* power is "on", "off" or "destroyed"
          vmm, boots,   \* E's VMM ("none", "run", "paused"), and how many it has started
          read,         \* a read of the ledger that allows a permit: the note at that time
          stopped       \* E has confirmed the stop that the ledger asks for
Ledger == <<own, phase, move, quiesced, desired, started>>
Disk == <<permit, ended, note>>
vars == <<Ledger, Disk, power, link, vmm, boots, read, stopped>>
None == 99

Init ==
  /\ own="E" /\ phase="owned" /\ move=0 /\ quiesced=FALSE /\ desired="running" /\ started=1
  /\ permit=FALSE /\ ended=0 /\ note=0
  /\ power="on" /\ link=TRUE /\ vmm="run" /\ boots=1 /\ read=None /\ stopped=FALSE
Online == power="on" /\ link
Wanted == own="E" /\ phase="owned" /\ desired="running"

\* ---- faults
Link == link'=~link /\ UNCHANGED <<Ledger, Disk, power, vmm, boots, read, stopped>>
Power(to) ==
  /\ power#"destroyed" /\ power#to /\ power'=to /\ vmm'="none" /\ read'=None
  /\ UNCHANGED <<Ledger, Disk, link, boots, stopped>>
Crash == vmm#"none" /\ vmm'="none" /\ UNCHANGED <<Ledger, Disk, power, link, boots, read, stopped>>

\* ---- the permit. The VM's mutex is held from the read to the write.
Free == read=None \/ Wrong="stale"
Read ==
  /\ Online /\ Wanted /\ vmm="run" /\ started=boots /\ read'=note
  /\ UNCHANGED <<Ledger, Disk, power, link, vmm, boots, stopped>>
Grant ==
  /\ read#None /\ permit'=TRUE /\ ended'=read /\ read'=None
  /\ UNCHANGED <<Ledger, note, power, link, vmm, boots, stopped>>
BootLocally ==
  /\ power="on" /\ vmm="none" /\ Free /\ boots<MaxBoot /\ permit /\ (note=ended \/ Wrong="note")
  /\ vmm'="run" /\ boots'=boots+1 /\ UNCHANGED <<Ledger, Disk, power, link, read, stopped>>
\* Restart and Started, after the fact. The VMM keeps running.
Record ==
  /\ Online /\ Wanted /\ vmm="run" /\ started'=boots
  /\ UNCHANGED <<own, phase, move, quiesced, desired, Disk, power, link, vmm, boots, read, stopped>>
Start ==
  /\ Online /\ Wanted /\ vmm="none" /\ Free /\ boots<MaxBoot
  /\ vmm'="run" /\ boots'=boots+1 /\ started'=boots+1
  /\ UNCHANGED <<own, phase, move, quiesced, desired, Disk, power, link, read, stopped>>

\* ---- stop, and what may follow it
Desire(state) ==
  /\ phase="owned" /\ desired#state /\ desired'=state /\ stopped'=FALSE
  /\ UNCHANGED <<own, phase, move, quiesced, started, Disk, power, link, vmm, boots, read>>
Stop ==
  /\ Online /\ desired="stopped" /\ Free /\ vmm'="none" /\ stopped'=TRUE
  /\ permit'=(permit /\ Wrong="stop")
  /\ UNCHANGED <<Ledger, ended, note, power, link, boots, read>>
\* A deletion that frees the name, or a recovery from a replica.
GiveAway ==
  /\ \/ stopped \/ power="destroyed"
     \/ Wrong="power" /\ power="off"
  /\ own'="other"
  /\ UNCHANGED <<phase, move, quiesced, desired, started, Disk, power, link, vmm, boots, read, stopped>>

\* ---- migration
Prepare(kind) ==
  /\ own="E" /\ phase="owned" /\ move<MaxMove /\ (kind="offline" <=> desired="stopped")
  /\ phase'=kind /\ move'=move+1
  /\ UNCHANGED <<own, quiesced, desired, started, Disk, power, link, vmm, boots, read, stopped>>
\* The switchover does not take the mutex.
Pause ==
  /\ Online /\ phase="live" /\ vmm="run" /\ started=boots /\ note'=move /\ vmm'="paused"
  /\ UNCHANGED <<Ledger, permit, ended, power, link, boots, read, stopped>>
\* The proposal may arrive after its sender has died.
Quiesce ==
  /\ phase="live" /\ note=move /\ quiesced'=TRUE
  /\ UNCHANGED <<own, phase, move, desired, started, Disk, power, link, vmm, boots, read, stopped>>
SendFiles ==
  /\ Online /\ phase="offline" /\ vmm="none" /\ Free /\ quiesced'=TRUE
  /\ permit'=(permit /\ Wrong="files")
  /\ UNCHANGED <<own, phase, move, desired, started, ended, note, power, link, vmm, boots, read, stopped>>
End(to) ==
  /\ phase#"owned" /\ own="E" /\ (to="other" => quiesced)
  /\ own'=to /\ phase'="owned" /\ quiesced'=FALSE
  /\ UNCHANGED <<move, desired, started, Disk, power, link, vmm, boots, read, stopped>>
Resume ==
  /\ Online /\ Wanted /\ vmm="paused" /\ vmm'="run"
  /\ UNCHANGED <<Ledger, Disk, power, link, boots, read, stopped>>

Next ==
  \/ Link \/ Crash \/ \E to \in {"on", "off", "destroyed"}: Power(to)
  \/ Read \/ Grant \/ BootLocally \/ Record \/ Start \/ Stop \/ GiveAway
  \/ \E state \in {"running", "stopped"}: Desire(state)
  \/ \E kind \in {"live", "offline"}: Prepare(kind)
  \/ Pause \/ Quiesce \/ SendFiles \/ Resume \/ \E to \in {"E", "other"}: End(to)
Spec == Init /\ [][Next]_vars

OneRunning == own="other" => vmm#"run"
\* Nothing is written after the state that a migration hands over.
NoLostWrite == quiesced => vmm#"run"
\* False in the real protocol: it shows that the rules do allow a boot without the ledger.
OnlyRecordedBoots == started=boots
=============================================================================
