/** A scripted tour of the CLI. After a change to it, record it again: see record.ts. */
import { runCli, type Answer, type TourLab } from './tour-lab.ts';

/** Progress has all its fields only once memory is being sent. */
const copiesMemory = /"encoding":/;

/**
 * A command line, or several that may run together, or one that is repeated until its output
 * matches. `$id` and `$file` come from the drill. A line occurs once in a chapter.
 */
type Step = string | readonly string[] | { readonly line: string; readonly until: RegExp };

/** Each chapter starts from the state that the previous one left. */
export const chapters: Readonly<Record<string, readonly Step[]>> = {
  'a new VM': [
    'vm create --spec db.json --host h1',
    ['host label h1 pool=shop', 'vm label db app=db --policy balanced'],
    'vm edit db disks.more.size=4M',
    'vm resize db more 8M',
    ['vm list', 'vm show db', 'vm show db --spec', 'vm history db'],
    ['vm logs db', 'owner db', 'place db --explain', 'rebalance --plan'],
    ['host list', 'host show h1', 'edge list', 'group status'],
  ],
  'refusals': [
    ['vm show absent', 'vm start absent', 'vm show Not_A_Name', 'vm delete db'],
    ['vm list --absent', 'migrate', 'migrate db --engine absent', 'migrate db --bandwidth fast'],
    ['migrate db --to h9 --watch', 'host show h9', 'schedule show absent', 'flag set absent on'],
    ['migrate db --to h1 --plan', 'backup db', 'migration show absent', 'site status'],
    'vm edit db memory=256M',
  ],
  'a cancelled migration': [
    'migrate db --to h2 --plan',
    'migrate db --to h2 --bandwidth 200kB/s --deadline 1h',
    { line: 'migration show db', until: copiesMemory },
    // A command's reply has progress only after the workflow's first poll.
    { line: 'migration pause db', until: copiesMemory },
    ['migration set db --downtime-budget 2s', 'migration list --open', 'migration post-copy db', 'status'],
    'migration resume db',
    'migration cancel db',
    'migration watch db',
  ],
  'a completed migration': [
    'migrate db --to h2 --downtime-budget 2s --watch',
    ['migration show db', 'migration list', 'migration cancel db', 'why db'],
  ],
  'a drain': [
    'host drain h2 --bandwidth 200kB/s --downtime-budget 2s',
    { line: 'evacuation show h2', until: copiesMemory },
    'evacuation pause h2',
    'evacuation set h2 --bandwidth none',
    'evacuation resume h2',
    'evacuation watch h2',
    ['host evacuate h2 --watch', 'host cordon h2'],
    'host uncordon h2',
  ],
  'protection': [
    'repository add offsite $PWD/store --key-file store.key',
    'protect db --to offsite --rpo 10min',
    'backup db',
    'vm snapshot create db first',
    ['points db', 'vm snapshot list db', 'repository list', 'repository check offsite'],
    ['status', 'why db', 'recover plan.json --dry-run', 'vm snapshot revert db first'],
  ],
  'schedules': [
    ['schedule create backup db --every 7d --name weekly', 'schedule create migrate db --to h2 --cron @daily --paused',
      'schedule create evacuate h1 --every 7d --paused', 'schedule create drill plan.json --every 7d --paused'],
    'schedule trigger weekly --watch',
    ['schedule show weekly', 'schedule list'],
    'schedule pause weekly',
    'schedule resume weekly',
    'schedule delete weekly',
  ],
  'restores': [
    'drill run plan.json --out reports',
    ['drill list', 'drill show $id', 'drill verify $file'],
    'vm clone db twin --wait',
    'vm connect twin',
    'vm delete twin --yes',
    'restore db --point latest --as copy --wait',
    'vm delete copy --yes',
    'vm snapshot revert db first --yes --grace 0 --wait',
    'vm snapshot delete db first',
    'unprotect db',
  ],
  'the end of a VM': [
    'vm reset db',
    'vm stop db --grace 0',
    'migrate db --to h2 --watch',
    'vm start db',
    'report capacity',
    // Hosts sample their VMs once a minute.
    { line: 'report usage', until: /"vm":/ },
    ['report cost', 'report paths'],
    'vm delete db --yes',
  ],
  'the cluster': [
    ['flag set quic off --hosts h1', 'function deploy echo echo.wat --host h1', 'image add blank.raw', 'template set small small.json'],
    ['flag list', 'function list', 'image list', 'template list'],
    ['flag reset quic', 'function invoke echo --host h1 --input hello', 'project set shop --vms 2 --templates small', 'token create ci'],
    ['rollout start compression=off --round-trips 0 --soak 0s --request plain --watch', 'project list', 'token list'],
    ['rollout show plain', 'rollout list', 'project delete shop', 'token revoke ci'],
    ['function delete echo', 'image delete blank.raw', 'template delete small', 'cloud list'],
    ['report anomalies', 'report forecasts', 'report compliance', 'model list'],
    ['audit list --limit 5', 'audit verify', 'cert list'],
  ],
};

const repeatMsMax = 120_000;

/** The answers by `CHAPTER: LINE`. */
export async function runChapter(lab: TourLab, root: string, chapter: string): Promise<Record<string, Answer>> {
  const answers: Record<string, Answer> = {};
  let drill: { id?: string; files?: string[] } = {};

  async function run(line: string, until = /./): Promise<Answer> {
    const report = drill.files?.find((file) => file.endsWith('.json'));
    const filled = line.replace('$id', String(drill.id)).replace('$file', String(report));
    let answer = await runCli(lab, root, filled);
    const deadlineMs = Date.now() + repeatMsMax;
    while (Date.now() < deadlineMs) {
      if (answer.exitCode !== 0 || until.test(JSON.stringify(answer.output))) break;
      answer = await runCli(lab, root, filled);
    }
    if (line.startsWith('drill run')) drill = answer.output;
    return answer;
  }

  for (const step of chapters[chapter]!) {
    if (typeof step === 'object' && 'until' in step) {
      answers[`${chapter}: ${step.line}`] = await run(step.line, step.until);
      continue;
    }
    const lines = [step].flat();
    const results = await Promise.all(lines.map((line) => run(line)));
    for (const [index, line] of lines.entries()) answers[`${chapter}: ${line}`] = results[index]!;
  }
  return answers;
}
