# Publishers delete dated images after some months, so these entries name the current ones.
templates:
  debian-13:
    description: Debian 13 cloud image; its user is debian
    url: https://cloud.debian.org/images/cloud/trixie/latest/debian-13-generic-amd64.qcow2
    checksumList: https://cloud.debian.org/images/cloud/trixie/latest/SHA512SUMS
    memory: 1GiB
    diskSize: 20GiB
    screen: true # Its GRUB is reported to loop without a video card: Debian bug 1111240.
  ubuntu-24-04:
    description: Ubuntu 24.04 LTS cloud image; its user is ubuntu
    url: https://cloud-images.ubuntu.com/noble/current/noble-server-cloudimg-amd64.img
    checksumList: https://cloud-images.ubuntu.com/noble/current/SHA256SUMS
    memory: 2GiB
    diskSize: 20GiB
  almalinux-9:
    description: AlmaLinux 9 cloud image; its user is almalinux
    url: https://repo.almalinux.org/almalinux/9/cloud/x86_64/images/AlmaLinux-9-GenericCloud-latest.x86_64.qcow2
    checksumList: https://repo.almalinux.org/almalinux/9/cloud/x86_64/images/CHECKSUM
    memory: 2GiB
    diskSize: 20GiB
