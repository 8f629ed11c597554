/** What the web page needs to know of each operation, to call it and to make its form. */
import type { OperationHead } from './operation.ts';

export interface FormField {
  readonly kind: 'text' | 'number' | 'switch' | 'list';
  readonly isRequired: boolean;
  readonly help?: string | undefined;
  readonly choices?: readonly string[] | undefined;
  readonly fallback?: string | number | boolean | undefined;
}

export interface CatalogEntry extends Pick<OperationHead, 'route' | 'summary' | 'access'> {
  /** Whose roles count besides the cluster's: the resource's project's, or any project's. */
  readonly projects: 'none' | 'own' | 'any';
  readonly isLong: boolean;
  readonly isList: boolean;
  readonly fields: Readonly<Record<string, FormField>>;
}

export type Catalog = Readonly<Record<string, CatalogEntry>>;
