import { readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { checkModels, configurations } from './configurations.ts';
import { modelsFolder } from './tlc.ts';

test('every configuration is checked', () => {
  expect(readdirSync(modelsFolder).filter((name) => name.endsWith('.cfg')).toSorted())
    .toEqual([...configurations, 'trace'].map((name) => `${name}.cfg`).toSorted());
});

checkModels('others');
