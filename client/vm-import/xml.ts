/** Reads XML by local names, so that any namespace prefixes work. */
import { DOMParser, type Element } from '@xmldom/xmldom';
import { unreadable } from './foreign-vm.ts';

export type { Element };

/** Returns the root element. Failure: input/invalid. */
export function parseXml(text: string): Element {
  // The parser loads and expands no entities; a file that relies on them must not be misread.
  if (/<!(DOCTYPE|ENTITY)/.test(text)) {
    throw unreadable('it has a DOCTYPE or entity declaration; remove it');
  }
  let problem = 'it is empty';
  const parser = new DOMParser({ onError: (level, message, { locator }) => {
    if (level === 'warning') return;
    problem = `line ${(locator as { lineNumber?: number } | undefined)?.lineNumber ?? 1}: ${
      message.replace(/.*Only one element.*/s, 'a second document begins; keep one')}`;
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

export const nameOf = (element: Element): string => element.localName ?? element.tagName;

/** The child elements; with names, only those. */
export const children = (parent: Element | undefined, ...names: string[]): Element[] =>
  [...parent?.childNodes ?? []].filter((node): node is Element =>
    node.nodeType === node.ELEMENT_NODE
      && (names.length === 0 || names.includes(nameOf(node as Element))));

/** The first element at a path of names below `parent`. */
export const child = (parent: Element | undefined, ...path: string[]): Element | undefined =>
  path.reduce((element, name) => children(element, name)[0], parent);

export const descendants = (parent: Element | undefined, name: string): Element[] =>
  [...parent?.getElementsByTagNameNS('*', name) ?? []];

export const attribute = (element: Element | undefined, name: string): string | undefined =>
  [...element?.attributes ?? []].find(({ localName }) => localName === name)?.value.trim();

/** The text of the element at a path; undefined if it is absent or empty. */
export const textOf = (parent: Element | undefined, ...path: string[]): string | undefined =>
  child(parent, ...path)?.textContent?.trim() || undefined;
