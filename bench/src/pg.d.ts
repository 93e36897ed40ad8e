/** The part of PostgreSQL's client that the benchmark uses. */
declare module 'pg' {
  export class Client {
    constructor(options: { host: string; port: number; user: string; database: string });
    connect(): Promise<void>;
    /** Runs statements. Returns a list of results if there are several. */
    query<Row>(statements: string): Promise<Result<Row> | readonly Result<Row>[]>;
    /** Runs one statement with parameters. With a name, the connection prepares it only once. */
    query<Row>(statement: { name?: string; text: string; values: unknown[] }): Promise<Result<Row>>;
    once(event: 'notification', listener: () => void): void;
    end(): Promise<void>;
  }

  export interface Result<Row> {
    readonly rows: readonly Row[];
  }
}
