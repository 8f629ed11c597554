/** Names of clouds, and of the places where a VM can run. */
import { z } from 'zod';
import { isHostName } from '../identity.ts';
import { accepting, formOf } from '../input/written-forms.ts';
import type { HostName } from '../identity.ts';
import { cloudProviders } from './config.ts';
import type { CloudProvider } from './config.ts';

/** A configured cloud, such as `aws:eu-west-1`. */
export type CloudName = `${CloudProvider}:${string}`;
/** Where a VM can run. */
export type Place = HostName | CloudName;

const cloudNamePattern = new RegExp(`^(${cloudProviders.join('|')}):[a-z][a-z0-9-]{1,39}$`);
export const isCloudName = accepting({ text: cloudNamePattern },
  (text: string): text is CloudName => cloudNamePattern.test(text));
export const providerOf = (cloud: CloudName): CloudProvider => cloud.split(':')[0] as CloudProvider;
export const regionOf = (cloud: CloudName): string => cloud.slice(cloud.indexOf(':') + 1);

export const matching = <T extends string>(is: (text: string) => boolean, expected: string) =>
  z.custom<T>(
    accepting({ ...formOf(is) }, (value: unknown) => typeof value === 'string' && is(value)),
    expected);
export const cloudNameField = matching<CloudName>(
  isCloudName, 'a cloud such as aws:eu-west-1, azure:westeurope or gcp:us-east1');
export const instanceTypeField = z.string('an instance type, e.g. m6i.large').min(1).max(100);
export const placeField =
  matching<Place>((text) => isHostName(text) || isCloudName(text), 'a host or a cloud');
