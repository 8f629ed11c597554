/** Notifications of failures, whose text can come from a file or a guest. */
import { window } from 'vscode';

/** A notification would turn `[text](command:…)` into a link that runs the command. */
export const showFailure = (error: unknown): void => void window.showErrorMessage(
  (error instanceof Error ? error.message : String(error)).replaceAll('](', '] ('));
