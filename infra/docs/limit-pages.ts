/** Collects the closing sections of the manual's pages, so that each limit is written once. */
import { dirname, join } from 'node:path';

/** Texts by their paths below docs/. */
export type Manual = ReadonlyMap<string, string>;

const lists = [
  {
    path: 'limitations.md', headings: ['Known issues', 'Limits'],
    preface: '# Limitations\n\nEach heading leads to the page that explains the subject. '
      + 'See also [what has not been run](not-run.md).',
  },
  {
    path: 'not-run.md', headings: ['Not run'],
    preface: '# What has not been run\n\nThe code or the instructions exist, but nobody has tried '
      + 'them. See also the [limitations](limitations.md).',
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
  return lists.map(({ path, headings, preface }) => {
    const sections = headings.flatMap((heading) =>
      [`## ${heading}`, ...pages.flatMap((page) => excerptOf(...page, heading))]);
    return { path, text: `${[preface, ...sections].join('\n\n')}\n` };
  });
}
