/** A system package of the build machine. Its copyright file names its many licences. */
import { readFileSync } from 'node:fs';
import { parseEnv } from 'node:util';
import { run } from '../run.ts';
import type { Component } from './component.ts';

export function systemComponent(name: string): Component {
  const { ID, VERSION_ID } = parseEnv(readFileSync('/etc/os-release', 'utf8'));
  const [version = '', source] = run('dpkg-query',
    ['--show', '--showformat=${Version} ${source:Package}', `${name}:amd64`]).split(' ');
  return {
    ecosystem: 'deb', name: `${ID}/${name}`, version, licence: null, texts: [],
    places: ['/usr/lib'],
    // Advisories name the source package.
    qualifiers: `arch=amd64&distro=${ID}-${VERSION_ID}&upstream=${source}`,
  };
}
