/** The folders of a recovery point, with downloads. */
import { useRef } from 'preact/hooks';
import type { PointFolder } from '../../../contracts/api/points.ts';
import { url } from '../../api.ts';
import { sizeText, timeText } from '../../format.ts';
import { requestOf, useRead, type Input } from '../../operations.ts';
import { Choice, Field, goTo, useSubmit } from '../../parts/actions.tsx';
import { Card, Empty, Heading, Loaded, Table } from '../../parts/layout.tsx';

type Place = Input<'listFiles'>;
type Listing = NonNullable<PointFolder['listing']>;

export const filesLink = (place: Place): string => url`#/files/${String(
  new URLSearchParams(Object.entries(place).filter(([, value]) => value !== '')))}`;

const Download = ({ place, label, name }: { place: Place; label: string; name: string }) => (
  <a class="button" href={`v1/${requestOf('downloadFile', place)[1]}`} download
    aria-label={`${label} ${name}`}>{label}</a>
);

function Path({ place, path }: { place: Place; path: string }) {
  const names = path.split('/').filter(Boolean);
  const linkTo = (depth: number): string =>
    filesLink({ ...place, path: `/${names.slice(0, depth).join('/')}` });
  return (
    <nav class="bar" aria-label="Path">
      <a href={linkTo(0)}>{place.volume ?? place.vm}</a>
      {names.map((name, at) => <>/<a href={linkTo(at + 1)}>{name}</a></>)}
    </nav>
  );
}

function Folder({ place, listing }: { place: Place; listing: Listing }) {
  const { entries, entryCount, warnings, folder: path } = listing;
  const at = (name: string): Place => ({ ...place, path: `${path.replace(/\/$/, '')}/${name}` });
  const { onSubmit } = useSubmit(async ({ name = '' }) => goTo(filesLink(at(name))));
  const rows =
    entries.toSorted((a, b) => Number(b.type === 'folder') - Number(a.type === 'folder'));
  return (
    <Card>
      <header>
        <Path {...{ place, path }} />
        <Download place={{ ...place, path }} label="Download folder" name={path} />
      </header>
      {warnings.map((warning) => <p class="problem warn">{warning}</p>)}
      <Table rows={rows} empty="This folder is empty." columns={{
        'Name': ({ name, type, target }) => (type === 'folder' || type === 'link'
          ? <a href={filesLink(at(name))}>{name}{type === 'link' ? ` → ${target}` : '/'}</a>
          : name),
        // A damaged file system can state any size.
        'Size': ({ type, sizeBytes }) => type === 'file'
          && (Number.isSafeInteger(sizeBytes) && sizeBytes >= 0 ? sizeText(sizeBytes) : '–'),
        'Modified': ({ modifiedAtMs }) => timeText(modifiedAtMs),
        '': ({ name, type }) => (type === 'file' || type === 'folder')
          && <div class="actions"><Download place={at(name)} label="Download" name={name} /></div>,
      }} />
      {entryCount > entries.length && (
        <form class="bar" onSubmit={onSubmit}>
          <Field label="Name of another entry" name="name" isRequired help={`These are the first ${
            entries.length} of ${entryCount}. The download of the folder has them all.`} />
          <button>Open</button>
        </form>
      )}
    </Card>
  );
}

const Volumes = ({ place, listing: { volumes } }: { place: Place; listing: Listing }) => (
  <div class="bar">
    <Choice label="Volume" name="volume" value={place.volume} blank="As the VM mounts them"
      of={volumes.map(({ name }) => name)}
      onChoose={(volume) => goTo(filesLink({ ...place, volume, path: '/' }))} />
  </div>
);

const dayMs = 86_400_000;

export function FilesPage({ id }: { id: string }) {
  const place = { vm: '', point: '', ...Object.fromEntries(new URLSearchParams(id)) };
  const hasFailed = useRef(false);
  // A point does not change, and each request would keep its helper guest running.
  const folder = useRead('listFiles', place,
    (data) => (data && !data.listing && !hasFailed.current ? 200 : dayMs));
  hasFailed.current = folder.failure !== undefined;
  return (
    <>
      <Heading title={`Files of ${place.vm}`}>
        <a class="button" href={url`#/protection/${place.vm}`}>All points</a>
      </Heading>
      <Loaded from={folder}>
        {({ capturedAtMs, listing }) => (
          <>
            <p>As they were on {timeText(capturedAtMs)}. A folder comes as a tar archive.</p>
            {!listing && !folder.failure && (
              <Card>
                <p role="status">A helper guest is opening the disks. The first folder can take a
                  minute.</p>
                <progress aria-label="Progress" />
              </Card>
            )}
            {listing && listing.volumes.length > 1 && <Volumes {...{ place, listing }} />}
            {listing && (listing.volume === null ? <Empty>Choose a volume.</Empty>
              : <Folder {...{ place, listing }} />)}
          </>
        )}
      </Loaded>
    </>
  );
}
