import { expect, it } from 'vitest';
import { filesOf, foldersOf, testLinesOf } from './lcov.ts';

it('sums lines by crate or folder, without those of Rust\'s unit tests', () => {
  const source = '#[cfg(test)]\nmod other;\nfn a() {\n}\n#[cfg(test)]\nmod tests {\n    fn t() {\n    }\n}\nfn b() {}\n';
  const lcov = Object.entries({
    'native/core/src/a.rs': 'DA:3,2\nDA:7,1\nDA:8,1\nDA:10,0', 'lib/pki/a.ts': 'FNDA:1,1\nBRDA:1,0,0,1\nDA:7,1', 'lib/b.ts': 'DA:1,0',
    'runners/c.ts': 'DA:1,10', 'contracts/types.ts': '',
  }).map(([path, lines]) => `TN:\nSF:${path}\n${lines}\nend_of_record\n`).join('');
  expect(foldersOf(filesOf(lcov, (path) => testLinesOf(path.endsWith('.rs') ? source : '')))).toEqual([
    { path: 'lib', lineCount: 2, coveredCount: 1 }, { path: 'native/core', lineCount: 2, coveredCount: 1 },
    { path: 'runners', lineCount: 1, coveredCount: 1 },
  ]);
});
