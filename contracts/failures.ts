/**
 * The closed list of failures. Every error that leaves a process carries one of these codes. Retry
 * policies take their non-retryable codes from here, and docs/reference/failures.md is generated
 * from it.
 */

/** The party that must act on a failure. */
export type Actor = 'nobody' | 'requester' | 'operator' | 'developer';

interface FailureRow {
  /** Description for people; each error adds its own names and numbers. */
  readonly message: string;
  readonly retryable: boolean;
  readonly actor: Actor;
  /** The action that resolves the failure. */
  readonly remedy: string;
}

const row = (
  message: string, retryable: boolean, actor: Actor, remedy: string,
): FailureRow => ({ message, retryable, actor, remedy });

export const failures = {
  'input/invalid': row('The request is not valid', false, 'requester', 'Correct it and retry.'),
  'vm/unknown': row('No VM of that name', false, 'requester', 'See `novacron vm list`.'),
  'vm/exists': row('A VM of that name exists', false, 'requester', 'Choose another name.'),
  'vm/namesake': row('The host has files of another VM of that name', false, 'operator',
    'They are of a VM that was deleted, or that a restored ledger has forgotten. Delete the named '
    + 'directory once that VM is stopped and nobody needs its disks.'),
  'vm/not-running': row('The VM is not running', false, 'requester',
    'Start it with `novacron vm start VM`.'),
  'vm/in-cloud': row('The VM is in a cloud', false, 'requester',
    'Bring it back with `novacron migrate VM --to HOST`, or stop managing it with '
      + '`novacron cloud release VM`.'),
  'vm/on-libvirt': row('libvirt manages the VM, and NovaCron only protects it', false, 'requester',
    'Use `virsh`. To let NovaCron run it, use `novacron unprotect VM` and then '
      + '`novacron vm import --from-libvirt DOMAIN`.'),
  'vm/stopped-itself': row('The guest shut down during the migration', false, 'nobody',
    'Start it again with `novacron vm start VM`.'),
  'vm/memory-lost': row(
    'The VM was rebooted: its QEMU process died on the target, or its host was lost',
    false, 'operator',
    'Data that was only in memory is lost. See `novacron why VM` and the QEMU log for the cause.'),
  'vm/power-cut': row('The guest did not shut down, so its power was cut', false, 'operator',
    'Check its data. Make the guest obey the ACPI power button, or give it more time.'),
  'vm/network-loss': row('The VM may be cut off from its network on this host', false, 'operator',
    'Give the bridge of its segment an uplink there, or migrate the VM to another host.'),
  'vm/protection-loss': row('The VM may get no recovery points on this host', false, 'operator',
    'See `novacron why VM` and `novacron repository check NAME`, or migrate the VM to another '
      + 'host.'),
  'vm/start-failed': row('The VM could not be started', false, 'operator',
    'Read its log with `novacron vm logs VM --qemu`.'),
  'vm/agent': row('The guest agent did not carry out the command', false, 'operator',
    'Set `guestAgent=true` with `novacron vm edit`, and run `qemu-guest-agent` in the guest.'),
  'vm/locked': row('The host cannot get the key of an encrypted VM', false, 'operator',
    'Only the ledger that the VM was encrypted under has it; see docs/guides/encryption.md.'),
  'vm/image-refused': row('The disk image is refused', false, 'requester',
    'Correct the named problem. Images must be complete, have no backing file, and lie in '
      + 'one of the host\'s `imageDirectories`.'),
  'cloud/unknown': row('No cloud of that name', false, 'requester',
    'See `novacron cloud list`, and add it with `novacron cloud add`.'),
  'cloud/unreachable': row('No cloud worker is running', true, 'operator',
    'Start one with `novacron cloud worker`.'),
  'cloud/guest': row('The guest would not work at the target', false, 'requester',
    'Correct the named problems, or let `--prepare-guest` do it. `--trust-guest` skips the check.'),
  'cloud/cost': row('The cost is above the limit, or unknown', false, 'requester',
    'See the cost with `--plan`. Raise `--max-cost`, or add the missing prices to the table.'),
  'cloud/claimed': row('Another cluster manages that cloud VM', false, 'operator',
    'Run `novacron cloud release VM` in that cluster. If it is lost for good, adopt the VM with '
    + '`--take-from CLUSTER`.'),
  'cloud/unhealthy': row('The new VM did not pass its health check', false, 'operator',
    'Read the end of its console, shown here. `--health-text` and `--boot-timeout` set the check.'),
  'cloud/throttled': row('The cloud provider is throttling requests', true, 'nobody',
    'It is retried. If it persists, run fewer moves at once or ask for a higher API rate.'),
  'cloud/not-yet': row('A cloud resource is not ready', true, 'nobody', 'It is retried.'),
  'cloud/unknown-outcome': row('The cloud provider gave no usable answer', true, 'operator',
    'It is retried. Check the cloud worker\'s network and the provider\'s status page.'),
  'cloud/capacity': row('The cloud provider has no capacity for this instance type', false,
    'requester', 'Choose another instance type or zone, or try again later.'),
  'cloud/quota': row('A quota of the cloud account is exhausted', false, 'operator',
    'Remove unused resources or ask the provider to raise the named quota.'),
  'cloud/credentials': row('The cloud credentials are missing, wrong or expired', false, 'operator',
    'Sign in again on the cloud worker\'s machine, as the user that runs the worker.'),
  'cloud/denied': row('The cloud identity lacks a permission', false, 'operator',
    'Grant the named permission. `novacron cloud check` prints the minimal policy.'),
  'cloud/rejected': row('The cloud provider cannot carry out this request', false, 'requester',
    'Correct the named setting or limit.'),
  'cloud/not-found': row('A cloud resource does not exist', false, 'operator',
    'Check the cloud\'s configuration, and whether someone deleted the named resource.'),
  'cloud/sdk-missing': row('The cloud provider\'s SDK is not installed', false, 'operator',
    'Run the named command on the cloud worker\'s machine.'),
  'function/unknown': row('No function of that name on the host', false, 'requester',
    'See `novacron function list`.'),
  'function/refused': row('The function cannot be deployed or started', false, 'requester',
    'Correct the named problem and deploy it again. A function is a WASI preview 1 command.'),
  'function/failed': row('The function failed', false, 'requester',
    'Read its output. If it reached a limit, deploy it with more `--fuel`, `--memory` or '
      + '`--timeout`.'),
  'model/runtime-missing': row('ONNX Runtime is not installed', false, 'operator',
    'Install it with the named command, and restart the process.'),
  'model/invalid': row('The model cannot be used', false, 'operator',
    'Train it again, or reinstall NovaCron if the model came with it.'),
  'model/unknown': row('No model of that name', false, 'requester', 'See `novacron model list`.'),
  'model/training': row('The model could not be trained', false, 'requester',
    'Correct the named problem and train it again.'),
  'host/unknown': row('No host of that name', false, 'requester', 'See `novacron host list`.'),
  'host/unreachable': row('The host is unreachable', true, 'operator',
    'Check its runner and its network.'),
  'host/alive': row('The host is still reachable, so its VMs may be running', false, 'requester',
    'Empty it with `novacron host drain`; failover is for a host that is down.'),
  'site/alive': row(
    'The site may still hold a lease, so its VMs may be running', false, 'requester',
    'Wait until it has been down for 30 seconds. A site that never held a lease cannot fail over.'),
  'host/program-missing': row('A program that the runner needs is missing', false, 'operator',
    'Install the named program on that host; `novacron doctor` lists what is missing.'),
  'host/files': row('A file or local socket on the host cannot be used', false, 'operator',
    'Check the named path, its permissions and its disk on that host, then retry.'),
  'host/network': row("The host's NIC gate or taps cannot be changed", true, 'operator',
    'Run `novacron-host status` on that host, and check its load and its nftables.'),
  'host/exhausted': row(
    'The host has run out of memory, processes or file descriptors', true, 'operator',
    'Free some or raise the runner\'s limits. The step is retried automatically.'),
  'host/cordoned': row('The host is cordoned and accepts no new VMs', false, 'requester',
    'Choose another host, or run `novacron host uncordon`.'),
  'host/in-use': row('VMs still depend on the host', false, 'requester',
    'Empty it with `novacron host drain HOST`, or with `novacron host failover HOST` if it is '
      + 'down, and let open migrations end.'),
  'host/removed': row('The host was removed from the cluster', false, 'operator',
    'Stop its runner for good, or let it join again with `novacron host readmit HOST`.'),
  'host/outdated': row('The host\'s runner is too old for this request', false, 'operator',
    'Upgrade and restart that runner.'),
  'preflight/memory': row('The host has too little free memory', false, 'requester',
    'Choose another host, or free memory on this one.'),
  'preflight/disk': row('The target has too little free disk space', false, 'requester',
    'Choose another target.'),
  'preflight/cpu': row('The target cannot give the guest the same CPU', false, 'requester',
    'Choose another target.'),
  'preflight/boot-file': row(
    'The target cannot get the VM\'s kernel, initrd or firmware', false, 'operator',
    'Let the target reach the source\'s peer port over TCP, or install the same file there.'),
  'preflight/device': row('The host cannot provide the VM\'s devices', false, 'requester',
    'Choose another host, or upgrade or install what is named.'),
  'preflight/offload': row(
    'The target lacks a network offload that the guest uses', false, 'operator',
    'Upgrade the target\'s kernel (UDP segmentation needs Linux 6.2), or choose another target.'),
  'preflight/machine': row('The target does not offer the machine type', false, 'operator',
    'Upgrade QEMU on the target.'),
  'preflight/qemu': row('The QEMU on the target is too old', false, 'operator',
    'Upgrade QEMU on the target.'),
  'preflight/name-taken': row(
    'The target still has files or a process of that VM', false, 'operator',
    'See `novacron why VM`. The runner removes leftovers automatically; retry afterwards.'),
  'preflight/address-taken': row(
    'Another machine on the segment uses the address', false, 'operator',
    'Find that machine, or give the VM another address.'),
  'preflight/rule': row('The VM would break a hard placement rule there', false, 'requester',
    'Leave the choice of the host to NovaCron, or see `novacron place VM --explain`.'),
  'preflight/segment': row(
    'The target is not connected to the VM\'s network segment', false, 'requester',
    'Choose another target, or add the segment to its `segments`.'),
  'preflight/firewall': row('The target cannot enforce the VM\'s firewall', false, 'requester',
    'Choose another target, upgrade its runner, or remove the firewall with `novacron vm edit`.'),
  'preflight/network-loss': row('The VM would lose its network on the target', false, 'requester',
    'Give the bridge of its segment an uplink there, choose another target, or allow the loss '
      + 'with `--accept-loss`.'),
  'preflight/protection-loss': row(
    'The VM would lose its protection on the target', false, 'requester',
    'Make the repository usable there (`novacron repository check NAME` tries every host), choose '
      + 'another target, or allow the loss with `--accept-loss`.'),
  'preflight/kernel': row('A kernel feature is missing', false, 'operator',
    'Use Linux 6.7 or newer with userfaultfd.'),
  'preflight/layout': row(
    'The engine cannot migrate this VM\'s device configuration', false, 'requester',
    'Change the named device.'),
  'preflight/volume': row('The volume server does not serve this host', true, 'operator',
    'Check the volume server, its gate and the network to it.'),
  'preflight/local-disk': row(
    'The VM has a local disk that exists only on its own host', false, 'operator',
    'If the VM is protected and its host is lost, use `novacron recover VM`. Otherwise bring '
      + 'that host back.'),
  'migration/open': row('The VM is already being migrated', false, 'requester',
    'Wait for that migration or cancel it.'),
  'migration/unknown': row('No such migration', false, 'requester',
    'See `novacron migration list`.'),
  'evacuation/open': row(
    'The host is already being evacuated by another request', false, 'requester',
    'Wait for it, change it with `novacron evacuation set`, or cancel it.'),
  'evacuation/unknown': row('No evacuation of that host is known', false, 'requester',
    'Start one with `novacron host evacuate HOST`.'),
  'evacuation/deferred': row('The migration waits for the next window', false, 'operator',
    'Wait, or start it now with `novacron migrate`.'),
  'evacuation/no-target': row('No host can take the VM now', false, 'operator',
    'Free capacity on a host or name other targets; each host is listed with its reason.'),
  'migration/same-host': row('The VM is already on that host', false, 'nobody', 'Nothing to do.'),
  'migration/cancelled': row('The migration was cancelled', false, 'nobody', 'Start a new one.'),
  'migration/past-return': row('The migration has passed the point of no return', false, 'nobody',
    'Wait for it to finish.'),
  'migration/deadline': row('The migration did not finish before its deadline', false, 'requester',
    'Allow post-copy, a larger downtime budget or a later deadline.'),
  'migration/not-converging': row(
    'The guest writes faster than the link can transfer', false, 'requester',
    'Allow post-copy, a larger downtime budget or more bandwidth.'),
  'migration/digest': row('The memory on source and target differs', false, 'developer',
    'The VM keeps running on the source. Report this with the logs of both hosts.'),
  'migration/damaged': row(
    'The guest wrote to a corrupt page before verification repaired it', false, 'operator',
    'The VM is paused and both memory images are kept. Run `novacron vm resolve VM '
      + '--accept` or `--cold`.'),
  'migration/taken-back': row(
    'The target did not start the VM, so it resumed on the source', false, 'requester',
    'Check the target\'s log, then migrate again.'),
  'migration/torn': row(
    'Switchover was interrupted: a runner or the network was unavailable', false, 'operator',
    'The VM resumes on the source and the migration is retried a few times. If it still '
      + 'fails, check the network and both runners.'),
  'migration/target-gone': row('The QEMU process on the target exited', false, 'operator',
    'The VM resumes on the source and the migration is retried once. If it still fails, '
      + 'check the target\'s log.'),
  'migration/not-here': row('This runner has no such migration session', true, 'nobody',
    'The step is retried automatically.'),
  'runner/session-lost': row(
    'A runner restarted or was unreachable and lost its side of the migration', false, 'nobody',
    'The migration is retried automatically. If it has ended, start it again.'),
  'runner/finishing': row(
    'The runner is shutting down for an upgrade and accepts no new migrations', true, 'nobody',
    'The step is retried for two minutes. `novacron-host status` on that host shows what '
      + 'the runner is waiting for.'),
  'link/lost': row('The connection between the hosts was lost', true, 'operator',
    'Check the network.'),
  'link/refused': row('The peer refused the connection', false, 'operator',
    'Check certificates and roles.'),
  'vmm/protocol': row('QEMU sent an unexpected reply', false, 'developer',
    'Report this with the QEMU log.'),
  'vmm/gone': row('The QEMU process exited', false, 'operator',
    'Check the QEMU log. The VM is rebooted.'),
  'vmm/timeout': row('QEMU did not reply in time', true, 'operator', 'Check the load on the host.'),
  'engine/tracking': row('Dirty page tracking is not available', false, 'operator',
    'Use Linux 6.7 or newer with userfaultfd.'),
  'engine/failed': row('The memory engine failed', true, 'developer',
    'Report this with the runner\'s log.'),
  'disk/mirror': row('The disk mirror failed', false, 'operator',
    'Check the disks and the network.'),
  'disk/snapshots': row('Snapshots inside a qcow2 image are not copied', false, 'nobody',
    'Extract one that you need with `qemu-img convert -l SNAPSHOT` from the named file.'),
  'disk/full': row('A disk is full', false, 'operator', 'Free some space, then retry.'),
  'restore/unhealthy': row('A restored VM did not pass its health checks', false, 'operator',
    'Check the named service and the plan\'s `timeout`. `novacron restore VM --point latest '
      + '--as NAME` gives you a copy to inspect.'),
  'restore/skipped': row('A VM of an earlier boot group did not come up', false, 'operator',
    'Correct that VM\'s failure first.'),
  'restore/fill': row('The disks of a restored VM could not be filled', false, 'operator',
    'Run `novacron repository check`, and check the host\'s free space. The VM keeps running '
      + 'and its host keeps trying.'),
  'restore/cancelled': row('The restore or drill was cancelled', false, 'nobody',
    'Start a new one.'),
  'restore/running': row('The VM must be stopped before its disks are replaced', false, 'requester',
    'Stop it with `novacron vm stop VM` or `--restart`, or restore a copy with `--as NAME`.'),
  'restore/incomplete': row('The restored VM cannot leave its host yet', false, 'requester',
    'Let it run until its disks are filled, and connect a copy with `novacron vm connect VM`.'),
  'restore/earlier-vm': row('That belongs to an earlier VM of the same name', false, 'requester',
    'Confirm that you mean it with `--earlier-vm`, or boot a copy with `novacron restore --as`.'),
  'restore/blank-disk': row('An excluded disk is restored blank', false, 'operator',
    'After a restore, format it in the guest. `novacron points VM` shows which points lack it.'),
  'recovery/no-set': row('The consistency group has no recent complete set', false, 'operator',
    'Check the members\' data against each other. `--point TIME` takes their points up to a time.'),
  'recovery/started': row('The VM has run here already, so its point was not changed', false,
    'requester', 'Stop it, and run `novacron restore VM --point POINT --yes`.'),
  'files/not-installed': row('Reading single files needs libguestfs and a kernel', false,
    'operator', 'Run `apt install guestfish libguestfs-xfs` on this machine.'),
  'files/helper': row('The helper guest that reads files has failed', false, 'operator',
    'It needs 1.5 GiB of memory, 1 GiB in /var/tmp and a reachable repository. '
      + '`libguestfs-test-tool` shows why it does not boot.'),
  'files/no-volume': row('A volume must be chosen', false, 'requester',
    'Name one of those volumes with `--volume`.'),
  'files/not-found': row('The point has no such file or folder', false, 'requester',
    'Look for it with `novacron files ls`, or try another `--point` or `--volume`.'),
  'files/encrypted': row('The guest has encrypted the volume', false, 'requester',
    'Boot a copy with `novacron restore VM --point POINT --as NAME`, and unlock it there.'),
  'files/unreadable': row('The volume or file cannot be read', false, 'operator',
    'Try a smaller folder or another `--volume` or `--point`, or boot a copy with `novacron '
      + 'restore`. `novacron repository check NAME --verify` finds damage in the repository.'),
  'files/incomplete': row('The copy lacks some files', false, 'requester',
    'Fetch them with `--volume`, or boot a copy of the VM with `novacron restore`.'),
  'files/output': row('The copy cannot be written, and nothing was kept', false, 'requester',
    'Choose an `--output` in an existing folder with enough space.'),
  'files/cancelled': row('Reading the files was cancelled, and nothing was kept', false, 'nobody',
    'Run the command again.'),
  'recovery/unconfirmed': row('The recovery would lose writes', false, 'requester',
    'Check the points above, then confirm with `--yes`. If the old site is up, run '
      + '`novacron handover PLAN` there first, which loses nothing.'),
  'recovery/unfenced': row('The old copy may still be running', false, 'operator',
    'Power off or isolate its host and say so with `--fence "how you know"`. For a VM with local '
      + 'autonomy, wipe or destroy the host and add `--host-destroyed`.'),
  'recovery/from-copy': row('A recovery from a second copy cannot stop the old VM', false,
    'operator', 'Recover from the first repository if you can. Otherwise destroy or wipe every '
      + 'host that may have the VM: one that is only off would start it again. Make sure that '
      + 'nobody has recovered it, or will, from the first repository or another copy. Then add '
      + '`--host-destroyed --fence "how you know"`.'),
  'recovery/continued': row('The VM was recovered from a second copy', false, 'requester',
    'Name that repository in the plan. `novacron restore --as` still boots the points here.'),
  'recovery/in-cloud': row('The VM was recovered into a cloud', false, 'operator',
    'Fail back with `novacron cloud adopt` and `novacron migrate`. To give up that copy and its '
      + 'writes, delete it and its disks there, and add `--deleted-in CLOUD`.'),
  'recovery/alive': row('The old host is still writing to the repository', false, 'operator',
    'Run `novacron handover PLAN` at its site, or retry once it has been silent for 15 s.'),
  'recovery/claimed': row('Another recovery has claimed the VM', false, 'requester',
    'Let it finish. If it has not started the VM after a minute, you can take over.'),
  'recovery/old-copy': row('The host has an old copy with unsaved writes', true, 'operator',
    'The host saves them once it reaches the repository. Retry then, or choose another host.'),
  'recovery/held': row('The host cannot confirm that the VM was not recovered elsewhere', false,
    'operator', 'Retry when the repository is reachable. If you are sure that the VM '
      + 'runs nowhere else, `novacron unprotect VM` lifts the hold.'),
  'dns/unknown': row('No DNS zone for that name', false, 'operator',
    'Run `novacron dns add ZONE` in this cluster.'),
  'dns/unreachable': row('The DNS server cannot be reached', true, 'operator',
    'Control workers need nsupdate (bind9-dnsutils), and UDP and TCP to the server. They try again '
      + 'each minute, or at `novacron dns check`.'),
  'dns/refused': row('The DNS server refuses the request', false, 'operator',
    'Check the zone, the key and both clocks. The key must be allowed to change A and AAAA records '
      + 'of the name, and TXT records of _novacron.NAME.'),
  'dns/taken': row('The DNS name is taken', false, 'operator',
    'Choose another name, or set that record and remove any CNAME of the name.'),
  'dns/no-address': row('The VM has no address for its DNS name', false, 'requester',
    'Give it an `address` in its spec or plan. For a cloud, check the zone\'s `--cloud-address`.'),
  'incident/unknown': row('No such incident', false, 'requester', 'See `novacron incident list`.'),
  'incident/refused': row('The incident does not take that command', false, 'requester',
    'See `novacron incident show`.'),
  'incident/step': row('A step of an incident has failed', false, 'operator',
    'See `novacron incident show`.'),
  'experiment/refused': row('The experiment cannot begin', false, 'requester',
    'See `novacron experiment plan FILE` and `novacron vm health`.'),
  'experiment/failed': row('The experiment has found a weakness', false, 'operator',
    'Remove its cause, and run the experiment again.'),
  'email/unknown': row('E-mail is not set up', false, 'operator', 'Run `novacron email set`.'),
  'email/unreachable': row('The message did not reach the mail server', true, 'operator',
    'Check its address, port and TLS mode. For a private certificate, give its authority as CA.'),
  'email/refused': row('The mail server refuses the message', false, 'operator',
    'Check the TLS mode, the user and password, and that this sender may write to each recipient.'),
  'usage/store': row('The host cannot use the file of its graphs', true, 'operator',
    'Check the disk of its state directory. Recording continues by itself.'),
  'hook/unknown': row('The control worker cannot start that hook', false, 'operator',
    'Add it to control.json on every control machine, and restart novacron-control.'),
  'hook/failed': row('A hook has failed', false, 'operator',
    'Its error output is in the log of that control worker. Fix it, and repeat the command.'),
  'recovery/address': row('The guest may keep its old address', false, 'operator',
    'Reserve the address in DHCP, or let cloud-init configure the network at every boot '
      + '(docs/reference/recovery-plan.md). A drill with a tcp check shows the result.'),
  'drill/objective': row('The drill missed an objective of its plan', false, 'operator',
    'See the timeline in the report, and `novacron why VM` for a missed RPO.'),
  'drill/check': row('The drill would fail, so it was not started', false, 'requester',
    'Change the check, or the VM.'),
  'drill/leftovers': row('The drill could not remove everything it created', false, 'operator',
    'Bring the named host back; its runner removes the copies.'),
  'drill/open': row('A drill of that plan is already running', false, 'requester',
    'Wait for it or cancel it; see `novacron drill list`.'),
  'drill/unknown': row('No such drill', false, 'requester', 'See `novacron drill list`.'),
  'drill/signature': row('The drill report is not authentic', false, 'requester',
    'Get the report again with `novacron drill show ID --out DIRECTORY`.'),
  'replication/unprotected': row('The VM is not protected', false, 'requester',
    'Run `novacron protect VM --to REPOSITORY`; with `--rpo none` it takes points on demand only.'),
  'replication/unsupported': row('The VM cannot be replicated as it is', false, 'requester',
    'Correct the named problem, then protect it again.'),
  'replication/excluded-disk': row('That would lose the content of an excluded disk', false,
    'requester', 'Run `novacron protect VM --exclude-disk none` first, which stores the disk.'),
  'replication/rpo-missed': row('The VM misses its RPO', true, 'operator',
    'Run `novacron why VM`, and check the repository and the link to it.'),
  'replication/sealed': row('The VM has been recovered elsewhere', false, 'operator',
    'This copy is outdated and can store no more points. See `novacron why VM`.'),
  'replication/ended': row('The VM\'s branch takes no more points', false, 'operator',
    'Run `novacron protect VM`, which continues on a new branch.'),
  'replication/group': row('The members of a group did not take their points together', false,
    'nobody', 'Each keeps its own points, and the group tries again within a minute.'),
  'libvirt/unreachable': row('libvirt does not answer', true, 'operator',
    'Check that `virsh list` works on the host.'),
  'libvirt/refused': row('libvirt has refused a command', true, 'operator',
    'Its message names the cause. A host keeps trying to take points.'),
  'libvirt/job-stuck': row('libvirt has a backup job that has not finished beginning', true,
    'operator', 'If this lasts, libvirtd has crashed as the job began, and no command ends the job. '
      + 'Shut the domain off, restart libvirtd, and start the domain. Define a transient domain '
      + 'first, or libvirt forgets it.'),
  'libvirt/domain-gone': row('The host no longer has the domain', false, 'operator',
    'Protection resumes when it runs on a host of this cluster. If it is gone for good, use '
      + '`novacron unprotect VM`.'),
  'libvirt/not-off': row('The domain is not shut off', false, 'operator',
    'Shut it down with `virsh`, and repeat the command. `restore --restart` does that for you, and '
      + '`--grace` gives a guest more time.'),
  'libvirt/unfit': row('The domain cannot take this step as it is', false, 'operator',
    'Remove the named obstacle, and repeat the command.'),
  'libvirt/unchecked': row('A check of the plan was left out, because it reads a console', false,
    'operator', 'For a domain of libvirt, use a `tcp`, `http` or `agent` check.'),
  'repository/unknown': row('No such repository', false, 'requester',
    'See `novacron repository list`, or add it with `novacron repository add`.'),
  'repository/unreachable': row('The repository\'s store is unreachable', true, 'operator',
    'A directory must be mounted at the same path on every host; for a bucket, check the network. '
      + '`novacron repository check NAME` tries every host.'),
  'repository/refused': row('The store cannot be used as a repository', false, 'operator',
    'Correct the named problem, then run `novacron repository add` again.'),
  'repository/key': row('The key does not open the repository', false, 'operator',
    'Run `novacron repository add` with the key file that the repository was created with.'),
  'repository/damaged': row('An object in the repository is missing or corrupt', false, 'operator',
    'Restore the named object from the store\'s own versions, or use an earlier point.'),
  'repository/unmaintained': row('Maintenance does not keep up with the VM\'s points', false,
    'operator', 'See `novacron schedule show maintain-REPOSITORY`. If that runs, shorten the first '
      + 'tier with `novacron retention set`.'),
  'repository/unlocked': row('The VM\'s object locks end too soon', false, 'operator',
    'Maintenance extends them. See `novacron schedule show maintain-REPOSITORY` for its failure.'),
  'repository/copy-conflict': row('The copy holds another history of the VM', false, 'operator',
    'Make sure that the VM does not run twice. Then remove the history that you no longer need '
      + 'with `novacron repository delete-branch`, or copy to another repository.'),
  'repository/copy-late': row('The second copy is over a day behind', false, 'operator',
    'Run `novacron repository copy FROM TO` to see why, and check `novacron schedule list`.'),
  'repository/no-point': row('No such recovery point', false, 'requester',
    'See `novacron points VM` or `novacron vm snapshot list VM`.'),
  'repository/spool-full': row('The changed blocks do not fit the spool', true, 'operator',
    'Free space on the host. The changes are kept and sent in a later pass.'),
  'repository/interrupted': row('The repository operation was interrupted', true, 'nobody',
    'The step is retried automatically.'),
  'ownership/refused': row('The ledger refused the step', false, 'nobody',
    'See `novacron why VM` for the VM\'s current state.'),
  'ownership/role': row('The certificate does not allow that step', false, 'operator',
    'Use a certificate with the required role.'),
  'ownership/lease': row(
    'The owner may still be running the VM: its lease has not expired', true, 'nobody',
    'The step is retried automatically. For a VM without a lease, state how the host was '
      + 'fenced (`--fence`).'),
  'ownership/restoring': row('The VM is held, because the ledger was restored', false, 'operator',
    'Run `novacron group reconcile`, which says what it waits for.'),
  'ownership/outdated': row('The ledger is too old for this request', false, 'operator',
    'Upgrade and restart every ledger member.'),
  'ownership/unreachable': row('The ledger is unreachable', true, 'operator',
    'Start the ledger, or correct its address.'),
  'temporal/unreachable': row('Temporal is unreachable', true, 'operator',
    'Start it, or correct its address.'),
  'temporal/refused': row('Temporal refused the credentials', false, 'operator',
    'Check the API key or certificate under `temporal`, and its rights in the namespace.'),
  'temporal/unprepared': row('The Temporal namespace is not prepared', false, 'operator',
    'Create the namespace and its search attributes: see docs/operations/temporal.md.'),
  'rollout/unknown': row('No such rollout', false, 'requester', 'See `novacron rollout list`.'),
  'rollout/open': row('Another rollout is changing the host', false, 'requester',
    'Wait for that rollout, abort it, or name other hosts.'),
  'rollout/refused': row('The rollout cannot take this step', false, 'requester',
    'Remove the named obstacle. If it is a host, `--hosts` can leave it out.'),
  'rollout/gate': row('A gate of the rollout failed or had no data', false, 'operator',
    'Find the cause of the named figure, then start another rollout.'),
  'rollout/host': row('A host did not complete its change', false, 'operator',
    'Check that host and its runner\'s log. `novacron rollout show` lists each host\'s state.'),
  'rollout/pending': row('A step of the rollout has not finished', true, 'nobody',
    'The step is retried until its timeout.'),
  'upgrade/refused': row('The upgrade was refused, and nothing has changed', false, 'operator',
    'Remove the named obstacle, and run `novacron upgrade` again.'),
  'upgrade/failed': row('A step of the upgrade did not complete', false, 'operator',
    'VMs keep running. Remove the named obstacle; `novacron upgrade` then continues at that step.'),
  'control/refused': row('The change to the control plane was refused', false, 'operator',
    'Remove the named obstacle, and repeat the command.'),
  'control/unfinished': row('The change to the control plane did not complete', false, 'operator',
    'VMs keep running. Remove the named obstacle, and repeat the command to complete it.'),
  'schedule/unknown': row('No such schedule', false, 'requester', 'See `novacron schedule list`.'),
  'schedule/exists': row('A schedule of that name exists', false, 'requester',
    'Choose another name with --name, change its times with --update, or delete it first.'),
  'schedule/busy': row('The previous firing is still running', false, 'requester',
    'Wait for it or cancel it; `novacron schedule show NAME` has the commands.'),
  'project/unknown': row('No project of that name', false, 'requester',
    'See `novacron project list`.'),
  'project/refused': row('The project does not allow it', false, 'requester',
    'Stay within its settings, or ask an admin to change them with `novacron project set`.'),
  'backup/cluster-alive': row("The cluster's control plane is still running", false, 'operator',
    'Two ledgers could run a VM twice. To replace it, first run `novacron services stop` there.'),
  'backup/damaged': row('The cluster backup is damaged or incomplete', false, 'operator',
    'Copy it again, or use another: `novacron cluster backups` on any host lists them.'),
  'backup/key': row('The key does not open this cluster backup', false, 'operator',
    "Use the copy of the first machine's cluster.key from the time of the backup."),
  'backup/key-service': row('Vault or the hook cannot open the cluster key', true, 'operator',
    'Check that service and its token, and then run `novacron cluster key show`.'),
  'audit/damaged': row('The audit log has been altered', false, 'operator',
    'Keep its folder as evidence and compare it with an export. To start a new log, move the '
      + 'folder away.'),
  'audit/unreachable': row('The audit log cannot be written', true, 'operator',
    'Check the database with `novacron status`, and the space in the API server\'s `stateDir`.'),
  'api/unauthenticated': row('The request has no valid identity', false, 'requester',
    'Send `Authorization: Bearer TOKEN`, with a token from `novacron token create`.'),
  'api/forbidden': row('The policy does not allow the request', false, 'requester',
    'Ask an admin for the role that the operation needs.'),
  'api/cross-site': row('The request came from a page of another site', false, 'requester',
    'Use the API\'s own page. Behind a proxy, set `publicUrl`.'),
  'api/too-large': row('The request is too large', false, 'requester',
    'Stay within the named limit.'),
  'api/rate': row('Too many requests', true, 'requester', 'Wait a second, then retry.'),
  'api/key-reused': row('The idempotency key belongs to another request', false, 'requester',
    'Use a new key for each new request.'),
  'api/unknown': row('No such route or resource', false, 'requester', 'Check the name or id.'),
  'api/exists': row('That name is taken', false, 'requester', 'Choose another name.'),
  'proposal/closed': row('The proposal is no longer open', false, 'requester',
    'See `novacron proposal show`. Have it proposed again, or make the change yourself.'),
  'proposal/outdated': row('The cluster has changed since the plan was made', false, 'requester',
    'Reject the proposal, and have it proposed again.'),
  'proposal/too-many': row('Too many proposals are waiting', false, 'requester',
    'Wait until some are approved, rejected or expired.'),
  'api/unreachable': row('The API server is unreachable', true, 'operator',
    'Start it, or correct `api.url` in the configuration.'),
  'login/refused': row('Wrong token', false, 'requester',
    'Paste all of it, or run `novacron token create NAME --role admin` on the first machine.'),
  'login/failed': row('Single sign-on failed', false, 'requester',
    'Run `novacron login` again, or use an admin\'s API token with `--method token`.'),
  'login/unreachable': row('The API server is unreachable or not trusted', true, 'operator',
    'Run `novacron login URL` with the page\'s address from `init`; `--ca` names its authority.'),
  'login/ended': row('The login has ended', false, 'requester',
    'Run `novacron login` again, or `novacron logout` to use another configuration.'),
  'control/unreachable': row('No control worker is running', true, 'operator',
    'Start a control worker; the request stays queued until then.'),
  'serverless/refused': row('The function cannot be registered', false, 'operator',
    'Correct that and run the command again: see docs/operations/serverless.md.'),
  'serverless/not-invoked': row('Temporal did not get the function to work', false, 'operator',
    'Correct that and run the command again: see docs/operations/serverless.md.'),
  'certificate/revoked': row('The certificate is revoked or expired', false, 'operator',
    'Run `novacron cert rotate`.'),
  'certificate/key': row("The authority's key cannot sign", true, 'operator',
    "Check the PKCS#11 token, and that the authority's user can read its PIN."),
  'certificate/rotation-waits': row('Some holders have not followed the rotation', true, 'operator',
    '`novacron cert authority show` lists them. Repeat with --wait, or revoke those now gone.'),
  'internal': row('Internal error', false, 'developer', 'Report this with the log.'),
} as const satisfies Record<string, FailureRow>;

export type FailureCode = keyof typeof failures;

export const isFailureCode = (text: string): text is FailureCode => Object.hasOwn(failures, text);

/** Codes that a retry cannot fix; Temporal's retry policies use this list. */
export const nonRetryableCodes: readonly FailureCode[] = (
  Object.keys(failures) as FailureCode[]
).filter((code) => !failures[code].retryable);

/** An error with a failure code. `detail` names the object and the place, never a secret. */
export class CodedError extends Error {
  override readonly name = 'CodedError';
  readonly code: FailureCode;
  readonly detail: string;

  constructor(code: FailureCode, detail: string, cause?: unknown) {
    super(`${code}: ${failures[code].message}: ${detail}`, cause === undefined ? {} : { cause });
    this.code = code;
    this.detail = detail;
  }
}

/**
 * A failure that must not be retried, even if its code is retryable: the retry would join the same
 * finished attempt. A new request may succeed.
 */
export class FinalError extends CodedError {}

/** Fields of a failure as they travel in outcomes, queries and JSON output. */
export interface FailureReport {
  readonly code: FailureCode;
  readonly message: string;
  readonly detail: string;
  readonly remedy: string;
}

export const failureReport = (code: FailureCode, detail: string): FailureReport => ({
  code,
  message: failures[code].message,
  detail,
  remedy: failures[code].remedy,
});

/** Fields of the ApplicationFailure that carries a CodedError; its `type` is the code. */
export interface FailureFields {
  readonly type: FailureCode;
  readonly message: string;
  readonly details: [string];
  readonly nonRetryable: boolean;
}

/** The one mapping from a coded failure to Temporal's ApplicationFailure; see `readFailure`. */
export const failureFields = (code: FailureCode, detail: string): FailureFields => ({
  type: code,
  message: `${failures[code].message}: ${detail}`,
  details: [detail],
  nonRetryable: !failures[code].retryable,
});

/** Causes followed by `readFailure`; Temporal nests three or four. */
const causeDepthMax = 10;

/**
 * The inverse of `failureFields`. Returns the first coded failure in the chain of causes, or null.
 * Matches by structure, not by class, so that workflows and clients can both use it.
 */
export function readFailure(error: unknown): FailureReport | null {
  let current: unknown = error;
  for (let depth = 0; depth < causeDepthMax; depth += 1) {
    if (typeof current !== 'object' || current === null) return null;
    const { type, code, detail, details, cause } = current as Record<string, unknown>;
    if (typeof code === 'string' && isFailureCode(code) && typeof detail === 'string') {
      return failureReport(code, detail);
    }
    if (typeof type === 'string' && isFailureCode(type)) {
      const first: unknown = Array.isArray(details) ? details[0] : undefined;
      return failureReport(type, typeof first === 'string' ? first : '');
    }
    current = cause;
  }
  return null;
}
