/** `novacron site …`: failover and failback of VMs between sites. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { z } from 'zod';
import { expectVm, failbackSite, forgetVm, listSites } from '../../client/operations/sites.ts';
import { CodedError } from '../../contracts/failures.ts';
import { parseSiteVm } from '../../contracts/identity.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { vmSpec } from '../../contracts/runner.ts';
import type { FailbackOutcome } from '../../contracts/sites/failback.ts';
import { readInputFile } from '../../lib/input-file.ts';
import type { Context } from '../context.ts';
import { exitCodeOfFailure, exitCodes } from '../exit-codes.ts';
import { unaudited } from '../offer.ts';
import { done, failureLines, table, warningLines, type CommandResult } from '../output.ts';
import { siteProof, siteProofLine, type SiteProof } from '../site-proof.ts';
import { addSiteFailoverCommand } from './host-failover.ts';
import { siteStatus } from './site-status.ts';

async function expect(
  context: Context, text: string, options: { readonly spec: string },
): Promise<CommandResult> {
  const home = parseSiteVm(text);
  if (home === null) {
    throw new CodedError('input/invalid',
      `${JSON.stringify(text.slice(0, 80))}: write SITE/VM: the VM's home site and its name there`);
  }
  const spec = checkInput({
    schema: vmSpec, value: readInputFile(resolve(context.world.workingDirectory, options.spec)),
    source: `${options.spec} (must be complete, as \`novacron vm show VM --spec\` prints it)`,
  });
  const vm = spec.name;
  const { changed } = await expectVm.run(context, { site: home.maker, vm: home.vm, spec });
  return {
    exitCode: exitCodes.ok, fields: { vm, of: text, changed },
    lines: [`this site can take ${text} over, as ${vm}, if it is one of its recovery sites`],
  };
}

function failback(site: string, { rows, failure }: FailbackOutcome): CommandResult {
  const failed = failure ?? rows.find((row) => row.failure !== null)?.failure ?? null;
  return {
    exitCode: failed === null ? exitCodes.ok : exitCodeOfFailure(failed.code),
    fields: { site, vms: rows, ...(failure === null ? {} : { failure }) },
    lines: [
      ...(failure === null ? [] : failureLines(failure)),
      ...(rows.length === 0 ? failure === null ? [`no VM of site ${site} is here`] : []
        : table(['VM', 'RESULT'], rows.map((row) => [row.vm, row.failure === null
          ? `stopped; ${site} may start it` : `${row.failure.code}: ${row.failure.detail}`]))),
      ...rows.flatMap(({ warnings }) => warningLines(warnings)),
      ...rows.flatMap(({ vm, warning }) => (warning === undefined ? []
        : [`warning: the files of ${vm} remain: ${warning.code}: ${warning.detail}`])),
    ],
  };
}

const signedAnswer = z.object({
  sequence: z.int(), signatures: z.array(z.unknown()), result: z.string(),
});

/** Parses the output of `novacron owner --json`, or just the signed statement in it. */
function readAnswer(text: string): { readonly answer: unknown; readonly known: SiteProof | null } {
  try {
    const printed = JSON.parse(text.trimEnd().split('\n').at(-1) ?? '') as {
      readonly proof?: { readonly outcome?: unknown };
    };
    const answer = printed.proof === undefined ? printed : printed.proof.outcome;
    return { answer, known: siteProof(signedAnswer.parse(answer)) };
  } catch (error) {
    throw new CodedError('input/invalid',
      'no signed statement found; save the output of `novacron owner VM --json` in it', error);
  }
}

async function check(
  { world }: Context, file: string, options: { readonly sites: string },
): Promise<CommandResult> {
  const { answer, known } = readAnswer(await world.readTextFile(
    resolve(world.workingDirectory, file)));
  const code = await world.runProgram({ script: 'runners/site/check.ts', argv: [
    '--config', resolve(world.workingDirectory, options.sites), JSON.stringify(answer)] });
  return code === 0
    ? { exitCode: exitCodes.ok, fields: { isProven: true, ...known },
      lines: [`proven: ${siteProofLine(known)}`] }
    : { exitCode: exitCodes.refused, fields: { isProven: false },
      lines: ['not proven: the sites named in this file did not sign it'] };
}

export function addSiteCommands(program: Command, context: Context): void {
  const { act, offer, offerWith } = context;
  const site = program.command('site')
    .description('fail VMs over and back between sites');
  offer(listSites, siteStatus);
  offerWith(expectVm, (_, own: { of: string; spec: string }) => expect(context, own.of, own))
    .description('store the spec of another site\'s VM, SITE/VM, so that it can fail over here')
    .requiredOption('--spec <file>', 'its spec at this site, where network names may differ');
  offer(forgetVm,
    ({ changed }, { vm }) => done({ vm, changed }, `this site no longer expects ${vm}`));
  addSiteFailoverCommand(context);
  offer(failbackSite, async (run, input) => failback(input.site, await run.wait()));
  act(unaudited(site.command('check <file>'))
    .description('verify the signatures in the output of `novacron owner VM --json`, offline')
    .requiredOption('--sites <file>', 'site.json of any site, with the public keys that it names'),
  (file: string, options: { sites: string }) => check(context, file, options));
}
