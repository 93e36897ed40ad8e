/** Calls the server of the console. */
import type { ConsoleCalls, EventNews, LoginCalls, Sample } from '../api.ts';

const noAnswer = 'the console does not answer: run `tuplet console` again';
const tokenKey = 'tuplet-console-token';

/**
 * Keeps the token from the printed address, so that links work in other tabs, too. A cookie would
 * also be sent to the other ports of this machine. Returns whether there was one.
 */
export function keepToken(): boolean {
  const token = /^#token=(.+)$/.exec(location.hash)?.[1];
  if (token === undefined) return false;
  localStorage.setItem(tokenKey, token);
  history.replaceState(null, '', location.pathname + location.search);
  return true;
}

function token(): string {
  return localStorage.getItem(tokenKey) ?? '';
}

type Calls = ConsoleCalls & LoginCalls;

/** Whether users log in, and so have a cookie. Only such a console uses TLS. */
export const hasLogin: boolean = location.protocol === 'https:';

/** Rejects with the message of the server, or if the console no longer runs. */
export async function call<Name extends keyof Calls>(
  name: Name,
  args: Parameters<Calls[Name]>[0],
): Promise<Awaited<ReturnType<Calls[Name]>>> {
  const response = await fetch(`/api/${name}`, {
    method: 'POST',
    headers: { authorization: `Bearer ${token()}` },
    body: JSON.stringify(args),
  }).catch(() => {
    throw new Error(noAnswer);
  });
  // The login has ended, so the page asks for the token again.
  if (response.status === 401 && hasLogin && name !== 'login') location.reload();
  const answer = await response.json();
  if (!response.ok) throw new Error(answer.error);
  return answer;
}

/** Is called with each message, and with `undefined` if the token is invalid. */
type Tell<Message> = (message: Message | { readonly error: string } | undefined) => void;

interface WantedEvents {
  readonly tell: Tell<EventNews>;
  readonly query: Readonly<Record<string, string>>;
  /** That of the last message. The stream continues there, so that a hidden page misses nothing. */
  readonly position: { current: string };
}

/**
 * The only stream of the page, while it is visible. Browsers open six connections to a host, for all
 * windows together.
 */
let source: EventSource | undefined;
let tellSample: Tell<Sample> = () => undefined;
let events: WantedEvents | undefined;

function open(): void {
  source?.close();
  source = undefined;
  if (document.hidden) return;
  const wanted = events;
  const from =
    wanted === undefined || wanted.position.current === '' ? {} : { from: wanted.position.current };
  const search = new URLSearchParams({ ...wanted?.query, ...from, token: token() });
  const opened = new EventSource(`/api/feed?${search}`);
  let isOpen = false;
  opened.onopen = () => {
    isOpen = true;
  };
  opened.onmessage = ({ data }) => tellSample(JSON.parse(data));
  opened.addEventListener('events', ({ data, lastEventId }) => {
    if (wanted === undefined) return;
    wanted.position.current = lastEventId;
    wanted.tell(JSON.parse(data));
  });
  opened.onerror = () => {
    // The browser tries again by itself. Windows take turns if there are many.
    if (opened.readyState === EventSource.CLOSED) tellSample(undefined);
    else if (!isOpen) tellSample({ error: noAnswer });
    isOpen = false;
  };
  source = opened;
}

/** Calls `tell` with each sample while the page is visible. Returns a function that ends this. */
export function followSamples(tell: Tell<Sample>): () => void {
  tellSample = tell;
  // Another tab may have got a new token.
  addEventListener('storage', open);
  document.addEventListener('visibilitychange', open);
  open();
  return () => {
    removeEventListener('storage', open);
    document.removeEventListener('visibilitychange', open);
    source?.close();
  };
}

/** Follows the events of one template at a time. Returns a function that ends this. */
export function followEvents(wanted: WantedEvents): () => void {
  events = wanted;
  open();
  return () => {
    if (events !== wanted) return;
    events = undefined;
    open();
  };
}
