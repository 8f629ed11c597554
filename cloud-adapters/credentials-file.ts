import { readFile } from 'node:fs/promises';
import { CloudError } from '../contracts/cloud/errors.ts';

export async function readCredentials(path: string): Promise<string> {
  const text = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
    throw new CloudError('credentials', `credentialsFile ${path} cannot be read (${error.code})`);
  });
  if (text.trim() === '') throw new CloudError('credentials', `credentialsFile ${path} is empty`);
  return text.trim();
}
