/**
 * Completion, hover and checks by the library of yaml-language-server. As a server of its own it
 * would act on every YAML file and download schemas.
 */
import * as vscode from 'vscode';
import { TextDocument } from 'vscode-languageserver-textdocument';
import * as yaml from 'yaml-language-server';
import type { Schemas } from './schemas.ts';

const checkAfterMs = 300;
/** Parsing holds the thread that all extensions share. */
const lengthMax = 1 << 20;

const rangeOf = ({ start, end }: yaml.Range): vscode.Range =>
  new vscode.Range(start.line, start.character, end.line, end.character);

const markdownOf = (text: string | yaml.MarkupContent = ''): vscode.MarkdownString =>
  (typeof text === 'string' ? new vscode.MarkdownString().appendText(text)
    : new vscode.MarkdownString(text.value));

function completionOf(item: yaml.CompletionItem): vscode.CompletionItem {
  const { label, kind = 1, textEdit, insertText = label, sortText, filterText } = item;
  const text = textEdit?.newText ?? insertText;
  return {
    // The protocol counts kinds from 1, and the editor from 0.
    label, kind: kind - 1, sortText: sortText ?? label, filterText: filterText ?? label,
    documentation: markdownOf(item.documentation),
    insertText: item.insertTextFormat === yaml.InsertTextFormat.Snippet
      ? new vscode.SnippetString(text) : text,
    ...(textEdit && 'range' in textEdit && { range: rangeOf(textEdit.range) }),
  };
}

function diagnosticOf({ range, message, severity = 1 }: yaml.Diagnostic): vscode.Diagnostic {
  const text = typeof message === 'string' ? message : message.value;
  return Object.assign(new vscode.Diagnostic(rangeOf(range), text, severity - 1),
    { source: 'NovaCron' });
}

/** Whichever schema a file names, it gets this one, so no file causes a request. */
function serviceOf(name: string, schema: string): yaml.LanguageService {
  const service = yaml.getLanguageService({
    schemaRequestService: async () => schema,
    workspaceContext: { resolveRelativePath: (path) => path },
  });
  service.configure({
    validate: true, completion: true, hover: true, hoverSchemaSource: false, yamlVersion: '1.2',
    customTags: [], schemas: [{ uri: `novacron:///${name}.json`, fileMatch: ['*'] }],
  });
  return service;
}

export function supportYaml(schemas: Schemas): vscode.Disposable {
  const { languages, workspace } = vscode;
  const services = new Map([...schemas.texts].map(([name, text]) => [name, serviceOf(name, text)]));
  const problems = languages.createDiagnosticCollection('novacron');
  const timers = new WeakMap<vscode.TextDocument, NodeJS.Timeout>();
  let version = 0;

  async function ask<Answer>(
    document: vscode.TextDocument,
    question: (service: yaml.LanguageService, text: TextDocument) => Promise<Answer>,
  ): Promise<Answer | undefined> {
    const service = services.get(schemas.nameFor(document) ?? '');
    if (service === undefined || document.getText().length > lengthMax) return undefined;
    // The library caches by address and version for good, and a reopened file starts at version 1.
    return question(service,
      TextDocument.create('file:///open.yaml', 'yaml', version += 1, document.getText()));
  }
  function check(document: vscode.TextDocument): void {
    clearTimeout(timers.get(document));
    timers.set(document, setTimeout(async () => {
      const found = document.isClosed || document.uri.scheme === 'git' ? undefined
        : await ask(document, (service, text) => service.doValidation(text, false));
      problems.set(document.uri, found?.map(diagnosticOf));
    }, checkAfterMs));
  }
  const checkAll = (): void => workspace.textDocuments.forEach(check);
  checkAll();
  return vscode.Disposable.from(
    problems, workspace.onDidOpenTextDocument(check), workspace.onDidCloseTextDocument(check),
    workspace.onDidChangeTextDocument(({ document }) => check(document)),
    workspace.onDidChangeConfiguration(checkAll),
    languages.registerCompletionItemProvider('yaml', {
      provideCompletionItems: (document, at) => ask(document, async (service, text) =>
        (await service.doComplete(text, { line: at.line, character: at.character }, false))
          .items.map(completionOf)),
    }),
    languages.registerHoverProvider('yaml', {
      provideHover: (document, at) => ask(document, async (service, text) => {
        const hover = await service.doHover(text, at);
        return hover && new vscode.Hover(markdownOf(hover.contents as yaml.MarkupContent));
      }),
    }),
  );
}
