/** Collects the closing sections of the manual's pages, so that each limit is written once. */
import { dirname, join } from 'node:path';

/** Texts by their paths below docs/. */
export type Manual = ReadonlyMap<string, string>;

const ofClusters =
  'operations|design|guides/(apply|assist|catalogue|chargeback|editors|encryption|pools)';

const lists = [
  {
    path: 'limitations.md', heading: 'Limits',
    from: new RegExp(`^(?!${ofClusters})`),
    preface: '# Limitations\n\nEach heading leads to the page that explains the subject. See also '
      + 'the [limitations of clusters and storage](cluster-limitations.md), the '
      + '[known issues](known-issues.md), and [what has not been run](not-run.md).',
  },
  {
    path: 'cluster-limitations.md', heading: 'Limits',
    from: new RegExp(`^(${ofClusters})`),
    preface: '# Limitations of clusters and storage\n\n'
      + 'Those of VMs, migration and recovery are in [another list](limitations.md).',
  },
  {
    path: 'not-run.md', heading: 'Not run', from: /./,
    preface: '# What has not been run\n\nThe code or the instructions exist, but nobody has tried '
      + 'them. See also the [limitations](limitations.md).',
  },
  {
    path: 'known-issues.md', heading: 'Known issues', from: /./,
    preface: '# Faults that are not fixed\n\nWhat is so by design is among the '
      + '[limitations](limitations.md).',
  },
];

/** Rewrites the links of the page at `path` for a page in docs/ itself. */
const rebaseLinks = (text: string, path: string): string =>
  text.replaceAll(/\]\((?![a-z]+:)([^)#\s]*)/g,
    (_, target: string) => `](${target === '' ? path : join(dirname(path), target)}`);

function excerptOf(path: string, text: string, heading: string): string[] {
  const [top = '', ...sections] = text.split(/^## /m);
  const title = /^# (.+)$/m.exec(top)?.[1] ?? path;
  return sections.filter((section) => section.startsWith(`${heading}\n`)).map((section) =>
    `### [${title}](${path})\n\n${rebaseLinks(section.slice(heading.length).trim(), path)}`);
}

/** The lists, in the order of the manual's index. Pages that the index lacks come first. */
export function limitPages(manual: Manual): { path: string; text: string }[] {
  const index = manual.get('README.md') ?? '';
  const pages = [...manual].filter(([path]) => !lists.some((list) => list.path === path))
    .sort(([a], [b]) => index.indexOf(`(${a})`) - index.indexOf(`(${b})`) || (a < b ? -1 : 1));
  return lists.map(({ path, heading, from, preface }) => {
    const sources = pages.filter(([source]) => from.test(source));
    const sections = [`## ${heading}`, ...sources.flatMap((page) => excerptOf(...page, heading))];
    return { path, text: `${[preface, ...sections].join('\n\n')}\n` };
  });
}
