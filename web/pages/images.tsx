/** The images of all hosts, and the templates that projects make VMs from. */
import { isIsoName, specOfChoices } from '../../contracts/guest/new-vm.ts';
import { endedMs } from '../api.ts';
import { sizeText } from '../format.ts';
import { useRead } from '../operations.ts';
import { Choice, Field, refuseTaken } from '../parts/actions.tsx';
import { Card, Heading, Loaded, Table } from '../parts/layout.tsx';
import { HostLink } from '../parts/links.tsx';
import { OperationAction } from '../parts/operation-form.tsx';
import { UploadAction } from '../parts/upload.tsx';

const nameOf = (path: string): string => path.replace(/.*\//, '');

const Notes = ({ notes }: { notes: readonly string[] }) => notes.length > 0
  && <p class="problem warn">Some images may be missing: {notes.slice(0, 5).join('; ')}.</p>;

/** `chosen` is the name of an image. */
export const ImageChoice = ({ kind, chosen }: { kind: 'image' | 'iso'; chosen?: string }) => {
  const { data: { images = [], notes = [] } = {} } = useRead('listImages', {}, endedMs);
  const paths = [...new Set(images.flatMap(({ path, format }) =>
    (format !== null && isIsoName(path) === (kind === 'iso') ? path : [])))];
  const byName = Map.groupBy(paths, nameOf);
  return (
    <div class="field">
      <Choice label={kind === 'iso' ? 'ISO' : 'Image'} name={kind} of={paths}
        value={byName.get(chosen ?? '')?.[0]}
        textOf={(path) => (byName.get(nameOf(path))?.length === 1 ? nameOf(path) : path)} />
      {paths.length === 0 && <small>None is listed yet. Upload one first.</small>}
      <Notes notes={notes} />
    </div>
  );
};

export const SizeFields = () => (
  <>
    <Field label="Memory" name="memory" value="2G" isRequired />
    <Field label="vCPUs" name="vcpus" value="1" isRequired />
  </>
);

function Templates() {
  const templates = useRead('listTemplates', {}, endedMs);
  return (
    <Card title="Templates" aside={
      <OperationAction id="setTemplate" label="Add template" title="Add a template"
        given={(form) => {
          refuseTaken(form['name'], templates.data);
          return { spec: { ...specOfChoices(form), guestAgent: true } };
        }}>
        <Field label="Name" name="name" hint="e.g. debian-small" isRequired />
        <ImageChoice kind="image" />
        <SizeFields />
        <Field label="Disk size" name="diskSize" hint="that of the image" />
        <Choice label="Firmware" name="firmware" of={['bios', 'uefi']} />
      </OperationAction>
    }>
      <Loaded from={templates}>
        {(rows) => (
          <Table rows={rows} columns={{
            Template: ({ name }) => name,
            Size: ({ vcpuCount, memoryBytes }) => `${vcpuCount} vCPU, ${sizeText(memoryBytes)}`,
            '': ({ name }) => (
              <OperationAction key={name} id="deleteTemplate" label="Delete" kind="danger"
                title={`Delete ${name}`} given={{ name }}><p>Its VMs stay.</p></OperationAction>
            ),
          }} empty="No template yet. A project's members create their VMs from templates." />
        )}
      </Loaded>
    </Card>
  );
}

export const ImagesPage = () => (
  <>
    <Heading title="Images"><UploadAction kind="primary" /></Heading>
    <Loaded from={useRead('listImages', {}, endedMs)}>
      {({ images, notes }) => (
        <Card>
          <Notes notes={notes} />
          <Table rows={images} empty="No image yet. Upload an ISO or a disk image." columns={{
            Image: ({ name, path }) => <span title={path}>{name}</span>,
            Host: ({ host }) => <HostLink host={host} />,
            Format: ({ name, format }) => (format && isIsoName(name) ? 'ISO' : format ?? '–'),
            Size: ({ fileBytes }) => sizeText(fileBytes),
            '': ({ host, name, path }) => (
              <OperationAction key={`${host} ${path}`} id="deleteImage" label="Delete" kind="danger"
                title={`Delete ${name} from ${host}`} given={{ host, path }}>
                <p>VMs keep their disks. A template needs its image on at least one host.</p>
              </OperationAction>
            ),
          }} />
        </Card>
      )}
    </Loaded>
    <Templates />
  </>
);
