/** The summaries and details that Temporal's UI shows for runs and their steps. Pure. */

/** What each type of workflow does. */
export const workflowPurposes: Readonly<Record<string, string>> = {
  backupBatch: 'Takes recovery points of some of the VMs with a label',
  backupVm: 'Takes a recovery point of a VM',
  backupVms: 'Takes a recovery point of every VM with a label',
  checkHosts: 'Tests every open host with a small VM',
  checkNames: 'Tries each DNS zone, and repairs the names of all VMs',
  cloneVm: 'Boots a disconnected copy of a protected VM',
  connectVm: 'Connects a restored copy to its network',
  copyBatch: 'Copies the new points of some VMs to another repository',
  copyRepository: 'Copies the new points of a repository to another one',
  createVm: 'Creates a VM',
  deleteFunction: 'Removes a function from hosts',
  deleteVm: 'Deletes a VM and its disks',
  deployFunction: 'Installs a function on hosts',
  drillInCloud: 'Boots and checks isolated copies of a plan\'s VMs in a cloud',
  drillOnHost: 'Boots and checks isolated copies of a plan\'s VMs on a host',
  editVm: 'Changes the spec of a VM',
  evacuateHost: 'Migrates all VMs away from a host',
  failbackSite: 'Shuts down the VMs taken over from a site, so that it can start them again',
  failoverHost: 'Restarts the VMs of a failed host elsewhere',
  failoverSite: 'Starts the VMs of a failed site here',
  failoverVm: 'Restarts a VM on another host',
  finishMigration: 'Completes or rolls back a migration that has lost its workflow',
  groupPoints: 'Takes recovery points of a group of VMs together',
  handOverPart: 'Does one step of a handover for some VMs of a large plan',
  handOverVms: 'Shuts down a plan\'s VMs and releases them for a lossless recovery',
  handleIncident: 'Follows an unhealthy or lost VM, and runs its runbook',
  hearHosts: 'Reads what hosts know of each other',
  invokeFunction: 'Runs a function once',
  keepStandby: 'Keeps the disks of a plan\'s VMs current in a cloud',
  listFunctions: 'Lists the functions of each host',
  maintainBatch: 'Applies the retention to some VMs of a repository',
  maintainHost: 'Drains a host, runs a hook on it and brings its VMs back',
  maintainRepository: 'Applies the retention of a repository',
  manageCloud: 'Checks or changes what NovaCron has in a cloud',
  migrateVm: 'Migrates a VM',
  placeVm: 'Ranks the targets of a VM',
  planMove: 'Estimates a migration without starting it',
  probeHost: 'Tests a host with a small VM',
  promoteModel: 'Installs a forecast model on hosts',
  protectDomains: 'Protects domains that libvirt goes on managing',
  protectVm: 'Starts replicating a VM to a repository',
  readHostHistory: 'Reads the recorded measurements of hosts',
  readVmLogs: 'Reads the logs of a VM',
  rebalanceVms: 'Runs the migrations that are worth their cost',
  rebootVm: 'Reboots a VM',
  reconcilePool: 'Keeps the members of a pool healthy, current and as many as its load needs',
  recoverPart: 'Does one step of a recovery for some VMs of a large plan',
  recoverVms: 'Starts a plan\'s VMs from their recovery points',
  repair: 'Does one step of an incident\'s runbook',
  repairNames: 'Makes the DNS names of all VMs lead to their addresses',
  replicationStatus: 'Reads the state of replication',
  repositoryStatus: 'Tries a repository on every host and on a control worker',
  reprotectVm: 'Sets the sites that may take a VM over',
  resolveVm: 'Resumes or reboots a VM whose memory was damaged in a migration',
  restoreVm: 'Restores a VM, or a copy of it, from a recovery point',
  revertVm: 'Boots a VM from a snapshot',
  rollOut: 'Rolls a change out in waves',
  runDrill: 'Tests a recovery plan',
  runExperiment: 'Injects a fault, and judges the steady state',
  snapshotVm: 'Keeps a recovery point under a name',
  startVm: 'Starts a VM',
  stopVm: 'Stops a VM',
  sweepMigrations: 'Looks for migrations that have lost their workflow',
  unprotectVm: 'Stops replicating a VM',
  verifyCloud: 'Runs the conformance suite on a cloud account',
};

const subjectKeys = ['vm', 'name', 'spec', 'plan', 'group', 'hook', 'host', 'target', 'site',
  'cloud', 'repository'] as const;

/** The UI renders Markdown, and an input may be unchecked, so only plain names are shown. */
const plainName = /^[a-z0-9][a-z0-9.:/-]{0,99}$/i;

function subjectsOf(input: unknown): (readonly [key: string, name: string])[] {
  return subjectKeys.flatMap((key) => {
    const value = (input as Readonly<Record<string, unknown>> | null | undefined)?.[key];
    const name = typeof value === 'object' ? (value as { name?: unknown } | null)?.name : value;
    return typeof name === 'string' && plainName.test(name)
      ? [[key === 'spec' ? 'vm' : key, name] as const] : [];
  });
}

/** Start options for a run. A caller with a better summary overrides this one. */
export function describeRun(
  type: string, input: unknown,
): { readonly staticSummary: string; readonly staticDetails: string } {
  const purpose = workflowPurposes[type] ?? type;
  const subjects = subjectsOf(input);
  const [first] = subjects;
  return {
    staticSummary: first === undefined ? purpose : `${purpose}: ${first[1]}`,
    staticDetails: [`${purpose}.`, '', ...subjects.map(([key, name]) => `- ${key}: \`${name}\``)]
      .join('\n').trim(),
  };
}

/** The text beside an activity's type in the timeline, such as `web on host-a`. */
export function describeStep(input: unknown, taskQueue: string): string {
  const place = /^host-(.+)$/.exec(taskQueue)?.[1] ?? `the ${taskQueue} worker`;
  const subject = subjectsOf(input).find(([, name]) => name !== place)?.[1];
  return subject === undefined ? `on ${place}` : `${subject} on ${place}`;
}

export const batchSummary = ([first = '', ...others]: readonly string[]): string =>
  (others.length === 0 ? first : `${first} and ${others.length} more`);
