/** The exit codes of all commands. docs/reference/processes.md explains them. */

export const exitCodes: Readonly<
  Record<'ok' | 'failed' | 'usage' | 'nothing' | 'unavailable' | 'permanent', number>
> = {
  ok: 0,
  failed: 1,
  usage: 2,
  nothing: 3,
  unavailable: 4,
  // EX_CONFIG of sysexits.h, which systemd shows by name.
  permanent: 78,
};
