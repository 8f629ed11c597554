/** The spec behind the options of `vm create` and the web page's form. */

export const installDiskSize = '32G';

export const isIsoName = (path: string): boolean => /\.iso$/i.test(path);

type Choices = {
  readonly [Key in 'name' | 'memory' | 'vcpus' | 'image' | 'iso' | 'diskSize' | 'firmware'
    | 'segment' | 'address' | 'gateway' | 'dns' | 'cloudInitUserData']?: string | undefined;
};

/** Unchecked. The firmware passes over the empty disk to the ISO until a system is installed. */
export function specOfChoices(choices: Choices) {
  const { name, memory, vcpus, image, iso, diskSize, firmware, cloudInitUserData } = choices;
  const { segment, address, gateway, dns } = choices;
  const nic = { segment, address, gateway, nameServers: dns?.split(/[\s,]+/).filter(Boolean) };
  const boot = { firmware, cloudInitUserData };
  return {
    name, memory, vcpuCount: vcpus,
    nics: Object.values(nic).some((value) => value !== undefined) ? [nic] : undefined,
    ...(iso === undefined ? { boot, disks: image && [{ sourceImage: image, size: diskSize }] } : {
      screen: true, boot: { ...boot, order: ['disk0', 'cd'] },
      disks: [{ size: diskSize ?? installDiskSize }, { name: 'cd', cdrom: true, sourceImage: iso }],
    }),
  };
}

/** Null unless each line is an OpenSSH public key. JSON is YAML, and keeps a comment as text. */
export function userDataOfKeys(text: string): string | null {
  const keys = text.split('\n').map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'));
  return keys.length > 0 && keys.every((key) => /(^|\s)(ssh|ecdsa|sk)-\S+ AAAA\S+/.test(key))
    ? `#cloud-config\nssh_authorized_keys: ${JSON.stringify(keys)}\n` : null;
}
