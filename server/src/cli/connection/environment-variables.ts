/** The environment variables of client commands. Servers know them too, and do not load the SDK. */

/** Options of client commands, by their environment variables. */
export const optionsByVariable = {
  TUPLET_SERVER: 'server',
  TUPLET_SPACE: 'space',
  TUPLET_CA: 'ca',
  TUPLET_CERT: 'cert',
  TUPLET_KEY: 'key',
  TUPLET_SERVER_NAME: 'serverName',
  TUPLET_TOKEN_FILE: 'tokenFile',
} as const;

/** The environment variables that client commands read. */
export const clientVariables: readonly string[] = [
  ...Object.keys(optionsByVariable),
  'TUPLET_TOKEN',
];
