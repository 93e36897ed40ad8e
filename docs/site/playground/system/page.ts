/** The line from a process to the page, which starts it, connects it and keeps its files. */
import type { ToPage, ToProcess } from '../messages.ts';

export function tellPage(message: ToPage): void {
  postMessage(message, { transfer: message.kind === 'dial' ? [message.wire] : [] });
}

export function onMessage(listener: (message: ToProcess) => void): void {
  addEventListener('message', ({ data }) => listener(data));
}
