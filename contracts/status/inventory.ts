/** What a runner tells of its storage, networks and images, and of its guests' addresses. */
import { z } from 'zod';
import { textField } from '../input/fields.ts';
import { limits } from '../limits.ts';

/** Feature of a runner that answers these reads, and takes and deletes images. */
export const inventoryFeature = 'inventory';

export const hostResources = z.object({
  storage: z.array(z.object({
    use: z.enum(['disks', 'memory', 'images']), path: z.string(),
    totalBytes: z.number().nullable().describe('Of its file system; null if the folder is missing'),
    freeBytes: z.number().nullable(),
  })),
  networks: z.array(z.object({
    segment: z.string(), bridge: z.string(), vlan: z.int().optional(),
    link: z.enum(['uplink', 'no-carrier', 'host-local', 'missing']),
  })),
}).meta({ id: 'HostResources' });
export type HostResources = z.infer<typeof hostResources>;

export const guestAddresses = z.object({
  addresses: z.array(z.object({
    address: z.string().describe('With its prefix length'),
    card: z.string().nullable().describe("Null for the guest's own interfaces, such as a VPN's"),
    source: z.enum(['agent', 'spec']),
  })),
  problem: z.string().nullable().describe('Why the guest agent has not told its addresses'),
  isDisconnected: z.boolean().describe('It is a running copy that waits for `vm connect`'),
}).meta({ id: 'GuestAddresses' });
export type GuestAddresses = z.infer<typeof guestAddresses>;

export const reportedAddresses = z.object({
  vm: z.string(), project: z.string().optional(),
  addresses: z.array(z.string()).describe('Of its network cards, with their prefix lengths'),
}).meta({ id: 'ReportedAddresses' });
export type ReportedAddresses = z.infer<typeof reportedAddresses>;

const image = z.object({
  name: z.string(), path: z.string(), fileBytes: z.number(),
  format: z.string().nullable().describe('Null for a file that is no usable image'),
  virtualBytes: z.number().nullable(),
});
export type StoredImage = z.infer<typeof image>;

export const hostImages = z.object({
  images: z.array(image.extend({ host: z.string() })),
  notes: z.array(z.string()).describe('The hosts whose images are missing here, and why'),
}).meta({ id: 'HostImages' });
export type HostImages = z.infer<typeof hostImages>;

export const imageNamePattern = /^\w[\w.-]{0,199}$/;
export const checksumPattern = /^([0-9a-fA-F]{64}){1,2}$/;

export const imageUpload = z.strictObject({
  name: textField(imageNamePattern, "up to 200 letters, digits, '.', '_' and '-', e.g. debian.iso"),
  sizeBytes: z.int().min(1).max(limits.diskBytesMax),
  checksum: textField(checksumPattern, 'a SHA-256 or SHA-512 in hexadecimal').optional(),
});
export type ImageUpload = z.infer<typeof imageUpload>;

export const imageUrl = textField(/^https?:\/\/[^\s/@]+\/\S{1,4000}$/,
  'an http or https URL without a user or password')
  .refine((text) => z.url().safeParse(text).success);
