/** Reads XML by local names, so that any namespace prefixes work. */
import { DOMParser, type Element } from '@xmldom/xmldom';
import { unreadable } from './foreign-vm.ts';
import { Part } from './part.ts';

const depthMax = 100;
/** Counted before parsing. A node takes about 1 KiB, and nested namespaces take quadratic time. */
const countLimits = [
  [/<[^/]|=\s*["']/, 100_000, 'elements and attributes'],
  [/\sxmlns\b/, 5_000, 'namespace declarations'],
] as const;
/** The parser only warns of attributes without quotes, which the count above misses. */
const warningCountMax = 1_000;

function partOf(element: Element, depth = 0): Part {
  if (depth > depthMax) throw unreadable(`its elements are nested more than ${depthMax} deep`);
  const parts = [...element.attributes].filter(({ name }) => !/^xmlns(:|$)/.test(name))
    .map(({ localName, name, value }) => new Part(`@${localName ?? name}`, value));
  let text = '';
  for (let node = element.firstChild; node !== null; node = node.nextSibling) {
    if (node.nodeType === node.ELEMENT_NODE) parts.push(partOf(node as Element, depth + 1));
    else if (/^#(text|cdata)/.test(node.nodeName)) text += node.nodeValue;
  }
  return new Part(element.localName ?? element.tagName, text, parts);
}

function rootOf(text: string): Element {
  // The parser loads and expands no entities; a file that relies on them must not be misread.
  if (/<!(DOCTYPE|ENTITY)/.test(text)) {
    throw unreadable('it has a DOCTYPE or entity declaration; remove it');
  }
  for (const [pattern, countMax, things] of countLimits) {
    if (text.split(pattern, countMax + 2).length <= countMax + 1) continue;
    throw unreadable(`it has more than ${countMax} ${things}`);
  }
  let warningCount = 0;
  let problem = 'it is empty';
  const parser = new DOMParser({ onError: (level, message, { locator }) => {
    if (level === 'warning' && (warningCount += 1) <= warningCountMax) return;
    problem = `line ${(locator as { lineNumber?: number } | undefined)?.lineNumber ?? 1}: ${
      message.replace(/^.*Only one element.*/s, 'a second document begins; keep one')}`;
    throw new Error(message);
  } });
  try {
    const root = parser.parseFromString(text.trimStart(), 'text/xml').documentElement;
    if (root !== null) return root;
  } catch {
    // `problem` says why.
  }
  throw unreadable(`it is not well-formed XML: ${problem.slice(0, 200)}`);
}

/** Returns the root element. Failure: input/invalid. */
export const parseXml = (text: string): Part => partOf(rootOf(text));
