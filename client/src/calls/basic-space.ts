/** The methods of a space from which the SDK builds schedules, stops and deadlines. */

import type { Template } from '../tuples/template.ts';
import type { WritableTuple } from '../tuples/typed.ts';
import type { CallOptions, ManyOptions, ReadOptions, WriteOptions } from './options.ts';

type Found = readonly unknown[];

/** See `Space`, which also checks the types of tuples. */
export interface BasicSpace {
  read(template: Template, options?: ReadOptions): Promise<Found | undefined>;
  readMany(template: Template, options?: ReadOptions & ManyOptions): Promise<readonly Found[]>;
  readEach(template: Template, options?: ReadOptions): AsyncIterable<Found>;
  count(template: Template, options?: ReadOptions & { readonly failed?: boolean }): Promise<number>;
  writeIfAbsent(tuple: WritableTuple, absent: Template, options?: WriteOptions): Promise<unknown>;
  cancel(tuple: Found, options?: CallOptions): Promise<boolean>;
}
