/**
 * Administration: spaces, access, the cluster and copies of tuples. Get the object from `client.admin`.
 *
 * @module @tuplet/client/admin
 */
export type { Copy, CopyOutcome, Original, SpaceCopies } from '../calls/write-copies.ts';
export {
  type Access,
  type AccessToken,
  createToken,
  type Right,
  type Role,
  type User,
} from './access.ts';
export type { Admin, DescribeClusterOptions, ReadGroupOptions, ReadNodeOptions } from './admin.ts';
export type * from './cluster.ts';
export type { SpaceDescription, SpaceQuotas, SpaceSettings } from './space-settings.ts';
