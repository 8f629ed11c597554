/** The commands diff and apply. Neither prunes, because an editor may hold only part of a set. */
import {
  EventEmitter, ProgressLocation, Uri, ViewColumn, window, workspace, type Disposable,
} from 'vscode';
import { NovaCronError } from '../../typescript/dist/index.js';
import type { Connection } from './connection.ts';
import type { TextFile } from './files.ts';
import { reportText, summaryOf, withPlanned, type Report } from './report.ts';

const location = ProgressLocation.Notification;
const planUri = Uri.parse('novacron:plan.diff');
const planChanged = new EventEmitter<Uri>();
let planText = '';

export const providePlan = (): Disposable => workspace.registerTextDocumentContentProvider(
  planUri.scheme, { onDidChange: planChanged.event, provideTextDocumentContent: () => planText });

function setPlan(text: string): void {
  planText = text;
  planChanged.fire(planUri);
}

async function showPlan(text: string): Promise<void> {
  setPlan(text);
  await window.showTextDocument(planUri, { viewColumn: ViewColumn.Beside, preserveFocus: true });
}

export async function diff({ api, url }: Connection, files: TextFile[]): Promise<Report> {
  setPlan('');
  try {
    const { data } = await window.withProgress({ location, title: `Comparing with ${url}` },
      () => api.POST('/v1/diff', { body: { files } }));
    await showPlan(reportText(url, data!));
    return data!;
  } catch (error) {
    if (!(error instanceof NovaCronError) || error.code !== 'input/invalid') throw error;
    // It has a line for each problem, and a notification shows only one.
    await showPlan(error.message.replace(': ', '\n\n'));
    throw new Error('The files are not valid, and nothing was changed');
  }
}

async function confirm(url: string, plan: Report): Promise<{ restart: boolean } | undefined> {
  const restarts = plan.changes.filter(({ state }) => state === 'needs-restart');
  const restarting = { label: 'Apply and Restart', restart: true,
    description: restarts.map(({ name }) => name).join(', ') };
  // A dialog would keep a long plan from being scrolled, and a notification would vanish.
  return window.showQuickPick(
    [{ label: 'Apply', restart: false }, ...restarts.length > 0 ? [restarting] : []],
    { title: `Apply to ${url}? ${summaryOf(plan)}`, ignoreFocusOut: true });
}

export async function apply(connection: Connection, files: TextFile[]): Promise<void> {
  const { api, url } = connection;
  const plan = await diff(connection, files);
  const choice = await confirm(url, plan);
  if (choice === undefined) return;
  // The question may have been open for hours, and another plan may be on the screen.
  const confirmed = reportText(url, plan);
  if (planText !== confirmed || reportText(url, await diff(connection, files)) !== confirmed) {
    throw new Error('The plan has changed, and nothing was applied. Check it and apply again');
  }
  const options = { location, title: `Applying to ${url}`, cancellable: true };
  const result = await window.withProgress(options, async (progress, token) => {
    let report = plan;
    do {
      const { resume } = report;
      const body = { files, restart: choice.restart, ...(resume && { resume }) };
      report = withPlanned(report, (await api.POST('/v1/apply', { body })).data!);
      setPlan(reportText(url, report));
      progress.report({ message: summaryOf(report) });
    } while (report.resume !== undefined && !token.isCancellationRequested);
    return report;
  });
  if (result.state === 'done' || result.state === 'unchanged') {
    void window.showInformationMessage(`Applied: ${summaryOf(result)}`);
  } else void window.showWarningMessage(`Not everything was applied: ${summaryOf(result)}`);
}
