--------------------------- MODULE VmLedgerStopped ---------------------------
\* VmLedgerLocal with offline migration: the files of a stopped VM are copied, and one ledger entry
\* moves the owner and the disk holder together. No VMM takes part and no start is recorded.
EXTENDS VmLedgerCreated
CONSTANTS ChecksVmm,   \* TRUE: the source attests only while it has no VMM and no start under way
          KeepsCopy    \* TRUE: the target keeps its copy until the ledger has ended the migration
VARIABLES off,         \* the open migration is offline
          sent,        \* Quiesced: the version of the disk that the source read
          got          \* Ready: the target has read the same version back
O == <<off,sent,got>>
None == 98
Idle == off=FALSE /\ sent=None /\ got=FALSE
Ended == off'=FALSE /\ sent'=None /\ got'=FALSE

\* Every step of VmLedgerLocal, but for a memory transfer within an offline migration.
Live == /\ Next /\ (off => \A h \in H: rid'[h]#mig)
        /\ IF st'="Preparing" THEN UNCHANGED O ELSE Ended
Stop(h) == /\ vm[h]="run" /\ whole[h] /\ st="Owned" /\ vm'=[vm EXCEPT ![h]="none"]
           /\ UNCHANGED <<L,mem,rid,stamp,seen,smig,okr,go,lease,whole,S,crashes,O>>
\* The ledger cannot see whether the VMM has ended yet.
PrepareStopped(d) == Prepare(d) /\ off'=TRUE /\ UNCHANGED <<sent,got>>
Send == /\ off /\ sent=None /\ (ChecksVmm => vm[own]="none" /\ ~go[own])
        /\ sent'=disk[own] /\ UNCHANGED <<vars,off,got>>
\* The target first removes whatever it had of the VM.
Receive == /\ sent#None /\ ~got /\ got'=TRUE /\ disk'=[disk EXCEPT ![dst]=sent]
           /\ vm'=[vm EXCEPT ![dst]="none"] /\ okr'=[okr EXCEPT ![dst]=FALSE] /\ go'=[go EXCEPT ![dst]=FALSE]
           /\ whole'=[whole EXCEPT ![dst]=TRUE]
           /\ UNCHANGED <<L,mem,rid,stamp,seen,smig,lease,gate,ack,fo,lostpc,crashes,off,sent>>
CommitStopped == /\ got /\ ep<MaxEpoch /\ Ended
                 /\ st'="Owned" /\ prev'=own /\ own'=dst /\ hold'=dst /\ ep'=ep+1 /\ emig'=Cold
                 /\ lease'=[lease EXCEPT ![dst]="ok", ![own]="no"]
                 /\ UNCHANGED <<dst,mig,ready,started,lastst,vm,mem,rid,stamp,seen,smig,okr,go,whole,S,crashes>>
\* A host deletes the files of a VM that another host owns.
Delete(h) == /\ own#h /\ vm[h]="none" /\ (st="Owned" \/ (off /\ (KeepsCopy => dst#h)))
             /\ disk'=[disk EXCEPT ![h]=None]
             /\ UNCHANGED <<L,Hs,gate,ack,fo,lostpc,crashes,O>>
NextStopped == \/ Live \/ Send \/ Receive \/ CommitStopped
               \/ \E h \in H: Stop(h) \/ PrepareStopped(h) \/ Delete(h)
SpecStopped == (Init \/ InitCreated) /\ Idle /\ [][NextStopped]_<<vars,O>>
\* No instruction runs on either host between the source's record and the end of the migration.
StaysStopped == sent#None => Running={}
=============================================================================
