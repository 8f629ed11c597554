/** The Rust tests of oversized input, again with 1 GiB of memory and seconds of CPU time. */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { installationRoot } from '../../lib/installation.ts';

const names = [
  'a_bomb_fills_one_chunk_at_most',
  'a_head_that_is_its_own_parent_or_has_huge_volumes_is_damaged',
  'a_part_that_no_builder_makes_is_damaged',
  'a_piece_is_bounded',
  'a_prefix_is_bounded',
  'a_ring_has_500_keys_at_most',
  'a_root_that_lies_about_its_pages_is_damaged',
  'a_section_that_claims_an_exbibyte_is_refused_before_any_allocation',
  'a_source_that_replays_forges_or_lies_never_gets_a_target_ready',
  'an_answer_with_more_than_the_requested_range_is_refused',
  'an_index_of_format_1_with_impossible_numbers_is_damaged',
  'broken_clients_are_cut_and_harm_nobody',
  'deep_nesting_does_not_exhaust_the_stack',
  'what_a_source_claims_has_bounds',
];

/** The same build as that of `npm test`. Cargo's runner caps the test programs alone. */
const runCapped = (dataBytes: number) => spawnSync('cargo', [
  'test', '--release', '--target', 'host-tuple', '--workspace', '--tests', '--config',
  `target.'cfg(unix)'.runner = 'prlimit --data=${dataBytes} --cpu=15 --core=0'`, '--', ...names,
], { cwd: join(installationRoot, 'native'), encoding: 'utf8', maxBuffer: 1 << 26 });

it('refuses oversized input under the cap', () => {
  const { status, stdout, stderr } = runCapped(2 ** 30);
  expect(status, `${stdout.slice(-4_000)}\n${stderr.slice(-4_000)}`).toBe(0);
  expect(names.filter((name) => !stdout.includes(`${name} ... ok`))).toEqual([]);
}, 3_600_000);

it('fails under a cap that is too small, so the cap applies', () => {
  expect(runCapped(2 ** 20).stderr).toContain('error: test failed');
});
