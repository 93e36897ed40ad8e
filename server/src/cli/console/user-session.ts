/** Holds the client, the feed and the open pages of one signed-in user. */
import type { ServerResponse } from 'node:http';
import type { Client } from '@tuplet/client';
import type { ConsoleCalls } from './api.ts';
import { consoleCalls } from './calls.ts';
import { Feed } from './feed.ts';

/** What one user of the console sees and does. All its pages share a poll. */
export interface UserSession {
  readonly client: Client;
  readonly feed: Feed;
  readonly calls: ConsoleCalls;
  /** The streams of its open pages, oldest first. */
  readonly streams: Set<ServerResponse>;
  /** Aborts when the user is logged out. */
  readonly ended?: AbortSignal;
}

export function openUserSession(client: Client, isReadOnly: boolean): UserSession {
  const feed = new Feed(client, isReadOnly);
  return { client, feed, calls: consoleCalls(client, feed), streams: new Set() };
}
