import type { ChannelOptions } from '@grpc/grpc-js';

/**
 * How gRPC keeps the connections to servers alive, how soon it reconnects, and which messages it
 * accepts. Times are in ms.
 */
export const channelOptions: ChannelOptions = {
  // Each `Connection` needs its own TCP connection. By default grpc-js shares one per process.
  'grpc.use_local_subchannel_pool': 1,
  // Statistics that the client does not use.
  'grpc.enable_channelz': 0,
  'grpc.keepalive_time_ms': 20_000,
  'grpc.keepalive_timeout_ms': 5_000,
  'grpc.keepalive_permit_without_calls': 1,
  // An unanswered DNS query for the service config (TXT record) would keep the process running.
  'grpc.service_config_disable_resolution': 1,
  // Look up names again soon, because a server can get a new address.
  'grpc.dns_min_time_between_resolutions_ms': 1_000,
  'grpc.initial_reconnect_backoff_ms': 50,
  'grpc.min_reconnect_backoff_ms': 50,
  'grpc.max_reconnect_backoff_ms': 1_000,
  // Answers contain at most 3.5 MiB (semantics 1.20).
  'grpc.max_receive_message_length': 4_194_304,
  // Lets the server send a whole answer at once. With the default window of 64 KiB it would need
  // sixty round trips, and would seem silent.
  'grpc-node.flow_control_window': 4_194_304,
};
