/** `novacron site …`: failover and failback of VMs between sites. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { parseSiteVm, vmName } from '../../contracts/identity.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { vmSpec } from '../../contracts/runner.ts';
import { readInputFile } from '../../lib/input-file.ts';
import type { SiteVm } from '../../contracts/identity.ts';
import { readDurationMs, readSiteName } from '../context.ts';
import type { Context } from '../context.ts';
import { exitCodeOfFailure, exitCodes } from '../exit-codes.ts';
import { failureLines, table } from '../output.ts';
import type { CommandResult } from '../output.ts';
import { proposeOne } from '../../client/ledger/propose-one.ts';
import { siteProof, siteProofLine } from '../site-proof.ts';
import type { SiteProof } from '../site-proof.ts';
import { addSiteFailoverCommand } from './host-failover.ts';
import { siteStatus } from './site-status.ts';
import { readEntry } from '../../client/vms.ts';

async function expect(
  context: Context, text: string, options: { readonly spec: string },
): Promise<CommandResult> {
  if (parseSiteVm(text) === null) {
    throw new CodedError('input/invalid',
      `${JSON.stringify(text.slice(0, 80))}: write SITE/VM: the VM's home site and its name there`);
  }
  const spec = checkInput({
    schema: vmSpec, value: readInputFile(resolve(context.world.workingDirectory, options.spec)),
    source: `${options.spec} (must be complete, as \`novacron vm show VM --spec\` prints it)`,
  });
  const vm = vmName(spec.name);
  const changed = await proposeOne(context, { kind: 'expect', vm, of: text as SiteVm, spec });
  return {
    exitCode: exitCodes.ok, fields: { vm, of: text, changed },
    lines: [`this site can take ${text} over, as ${vm}, if it is one of its recovery sites`],
  };
}

async function forget(context: Context, text: string): Promise<CommandResult> {
  const { vm, epoch, owner } = await readEntry(context, text);
  if (owner !== null) throw new CodedError('ownership/refused', `${vm} is here, on ${owner}`);
  const changed = await proposeOne(context, { kind: 'delete', vm, epoch });
  return {
    exitCode: exitCodes.ok, fields: { vm, changed }, lines: [`this site no longer expects ${vm}`],
  };
}

async function failback(
  context: Context, text: string, options: { readonly grace: string },
): Promise<CommandResult> {
  const site = readSiteName(text);
  const graceMs = readDurationMs({ text: options.grace, option: '--grace', bareUnit: 's' });
  const workflows = await context.backend.workflows();
  const { rows, failure } = await workflows.runFailback({ version: 1, site, graceMs });
  const failed = failure ?? rows.find((row) => row.failure !== null)?.failure ?? null;
  return {
    exitCode: failed === null ? exitCodes.ok : exitCodeOfFailure(failed.code),
    fields: { site, vms: rows, ...(failure === null ? {} : { failure }) },
    lines: [
      ...(failure === null ? [] : failureLines(failure)),
      ...(rows.length === 0 ? failure === null ? [`no VM of site ${site} is here`] : []
        : table(['VM', 'RESULT'], rows.map((row) => [row.vm, row.failure === null
          ? `stopped; ${site} may start it` : `${row.failure.code}: ${row.failure.detail}`]))),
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
  const { act } = context;
  const site = program.command('site')
    .description('fail VMs over and back between sites');
  act(site.command('status')
    .description('show the site group: votes, trust and detected faults'),
  () => siteStatus(context));
  act(site.command('expect <site-vm>')
    .description('store the spec of another site\'s VM, SITE/VM, so that it can fail over here')
    .requiredOption('--spec <file>', 'its spec at this site, where network names may differ'),
  (name: string, options: { spec: string }) => expect(context, name, options));
  act(site.command('forget <vm>').description('remove a spec stored by `site expect`'),
    (name: string) => forget(context, name));
  addSiteFailoverCommand(site, context);
  act(site.command('failback <site>')
    .description('shut down the VMs taken over from a site, so that it can start them again')
    .option('--grace <time>', 'time for each guest to shut down; 0 powers it off', '60s'),
  (name: string, options: { grace: string }) => failback(context, name, options));
  act(site.command('check <file>')
    .description('verify the signatures in the output of `novacron owner VM --json`, offline')
    .requiredOption('--sites <file>', 'site.json of any site, with the public keys that it names'),
  (file: string, options: { sites: string }) => check(context, file, options));
}
