/**
 * The container image of the control worker, the API server and the Kubernetes controller: the
 * installed tree and the C libraries that it was built against, without a shell. The archive is an
 * OCI layout that `docker load` also reads, and building it needs no container engine.
 */
import { hash } from 'node:crypto';
import {
  cpSync, lstatSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { rootCertificates } from 'node:tls';
import { gzipSync } from 'node:zlib';
import { version } from '../../lib/installation.ts';
import { run } from './run.ts';
import type { Component } from './sbom/component.ts';
import { systemComponent } from './sbom/debian.ts';
import { writeSbom } from './sbom/sbom.ts';

const libraryPackages = ['libc6', 'libgcc-s1', 'libstdc++6'];
const user = 65532;
const home = '/opt/novacron';
const tarOptions = ['--create', '--sort=name', '--owner=0', '--group=0', '--numeric-owner'];

function write(path: string, data: string | Buffer): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, data);
}

function stageRoot(root: string, tree: string, components: readonly Component[]): void {
  for (const folder of ['usr/lib', 'usr/lib64', 'opt', 'tmp']) {
    mkdirSync(join(root, folder), { recursive: true });
  }
  for (const link of ['lib', 'lib64']) symlinkSync(`usr/${link}`, join(root, link));
  for (const name of libraryPackages) {
    const files = run('dpkg-query', ['--listfiles', `${name}:amd64`]).split('\n')
      .filter((path) => /\.so[.\d]*$/.test(path) && !path.includes('/gconv/'));
    for (const path of files.filter((file) => lstatSync(file, { throwIfNoEntry: false }))) {
      cpSync(path, join(root, path), { verbatimSymlinks: true });
    }
    const licence = `/usr/share/doc/${name}/copyright`;
    write(join(root, licence), readFileSync(licence));
    // Vulnerability scanners read this.
    write(join(root, 'var/lib/dpkg/status.d', name), run('dpkg-query', ['-s', `${name}:amd64`]));
  }
  // The copyright files refer to these texts.
  cpSync('/usr/share/common-licenses', join(root, 'usr/share/common-licenses'),
    { recursive: true, verbatimSymlinks: true });
  write(join(root, 'etc/os-release'), readFileSync('/etc/os-release'));
  write(join(root, 'etc/passwd'), `novacron:x:${user}:${user}::/tmp:/nonexistent\n`);
  // Temporal's native client does not use Node's list.
  write(join(root, 'etc/ssl/certs/ca-certificates.crt'), `${rootCertificates.join('\n')}\n`);
  run('cp', ['-a', tree, join(root, home)]);
  // Pods use an existing Temporal.
  rmSync(join(root, home, 'temporal'), { recursive: true, force: true });
  writeSbom(join(root, home), [
    ...components.filter(({ places }) => places.some((place) => !place.startsWith('temporal/'))),
    ...libraryPackages.map(systemComponent),
  ]);
  run('chmod', ['-R', 'a+rX', root]);
  run('chmod', ['1777', join(root, 'tmp')]);
}

function writeLayout(layout: string, layerTar: Buffer): void {
  const blob = (kind: string, data: Buffer) => {
    const digest = hash('sha256', data);
    write(join(layout, 'blobs/sha256', digest), data);
    return { mediaType: `application/vnd.oci.image.${kind}`, digest: `sha256:${digest}`,
      size: data.length };
  };
  const json = (value: object): Buffer => Buffer.from(JSON.stringify(value));
  const layer = blob('layer.v1.tar+gzip', gzipSync(layerTar, { level: 3 }));
  const config = blob('config.v1+json', json({
    architecture: 'amd64', os: 'linux',
    rootfs: { type: 'layers', diff_ids: [`sha256:${hash('sha256', layerTar)}`] },
    config: {
      User: `${user}:${user}`, WorkingDir: home, Entrypoint: [`${home}/node_modules/.bin/node`],
      Cmd: ['cli/main.js', '--help'],
      Env: ['MALLOC_ARENA_MAX=2', 'MALLOC_TRIM_THRESHOLD_=1048576'],
    },
  }));
  const manifest = blob('manifest.v1+json', json({
    schemaVersion: 2, mediaType: 'application/vnd.oci.image.manifest.v1+json', config,
    layers: [layer],
  }));
  const annotations = { 'org.opencontainers.image.ref.name': `novacron:${version}` };
  const pathOf = ({ digest }: { digest: string }): string => `blobs/${digest.replace(':', '/')}`;
  const files = {
    'oci-layout': { imageLayoutVersion: '1.0.0' },
    'index.json': { schemaVersion: 2, manifests: [{ ...manifest, annotations }] },
    'manifest.json':
      [{ Config: pathOf(config), RepoTags: [`novacron:${version}`], Layers: [pathOf(layer)] }],
  };
  for (const [name, value] of Object.entries(files)) write(join(layout, name), json(value));
}

interface ImageOptions {
  readonly tree: string;
  readonly output: string;
  /** What the tree holds. */
  readonly components: readonly Component[];
}

/** Builds the image of `tree` in the directory `output`, and returns its path. */
export function buildImage({ tree, output, components }: ImageOptions): string {
  const work = mkdtempSync(join(output, 'image-'));
  try {
    const [root, layer, layout] = [join(work, 'root'), join(work, 'tar'), join(work, 'layout')];
    stageRoot(root, tree, components);
    run('tar', [...tarOptions, '--file', layer, '--directory', root, '.']);
    writeLayout(layout, readFileSync(layer));
    const path = join(output, `novacron-${version}-image.tar`);
    run('tar', [...tarOptions, '--file', path, '--directory', layout,
      'oci-layout', 'index.json', 'manifest.json', 'blobs']);
    return path;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}
