/**
 * What the engine needs from its environment: time, random numbers and connections. The client uses
 * Node.js and grpc-js for this, the simulator a virtual clock and network.
 */
import type { TupletError } from '../base/error.ts';

/** Cancels the action that it was returned for. Calling it again does nothing. */
export type Cancel = () => void;

/** The engine's clock. */
export interface EngineClock {
  /** Monotonic time in ms, with a fraction. Includes the time when the machine sleeps. */
  nowMs(): number;
  /** Calls `run` once after `delayMs`. Can be 0. */
  after(delayMs: number, run: () => void): Cancel;
  /**
   * Calls `run` at the end of the turn, after the events that are already queued. If `isUrgent`
   * returns true when the current event and its promise callbacks are done, it can call `run` then.
   */
  soon(run: () => void, isUrgent?: () => boolean): void;
}

/** Random numbers that spread retries over time. */
export interface EngineRandom {
  /** A random integer from 0 to 2^32-1. */
  uint32(): number;
}

/** An Exchange stream. It delivers whole messages in order until it breaks. */
export interface Channel {
  /**
   * Queues an ExchangeRequest. The caller must not change the bytes later. Returns false if the
   * receiver is slow: the message is still queued, but send no more until `drained` is called.
   */
  send(bytes: Uint8Array): boolean;
  /**
   * Returns how many bytes the server has sent, including incomplete messages and flow control.
   * Undefined if that is unknown.
   */
  readonly bytesReceived?: () => number;
  /** Closes the stream. `closed` is not called. */
  close(): void;
}

/** Called for the events of a channel, but never during `send`. */
export interface ChannelEvents {
  /** An ExchangeResponse has arrived. The engine can keep the bytes. */
  message(bytes: Uint8Array): void;
  /** The channel accepts messages again, after `send` has returned false. */
  drained(): void;
  /** The stream broke or could not be opened. No other event follows. */
  closed(error: TupletError): void;
}

/**
 * Opens a channel to the node at `address`, or to any server of the cluster. Messages can be sent
 * at once. If the connection fails, `closed` is called.
 */
export type ConnectChannel = (events: ChannelEvents, address?: string) => Channel;

export interface EngineEnvironment {
  /** `program_id` of new sessions. Default: none. */
  readonly programId?: () => number;
  readonly clock: EngineClock;
  readonly random: EngineRandom;
  readonly connect: ConnectChannel;
  /** Called before each retry, with the number of failures in a row. */
  readonly warnOfRetries?: (failures: number, error: TupletError) => void;
  /**
   * Returns 16 bytes that no other client ever uses. With it, the first writes of the client need no
   * session.
   */
  readonly requestId?: () => Uint8Array;
  /**
   * Receives the addresses of the cluster's nodes, so that the client can connect to them as well.
   * Can be called at any time.
   */
  readonly learned?: (addresses: readonly string[]) => void;
  /**
   * If another thread has renewed a session, returns the remaining time of its lease in ms,
   * otherwise 0. By default, only the engine renews sessions.
   */
  readonly leaseLeftMs?: (session: number) => number;
}
