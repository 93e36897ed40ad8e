import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { parse } from 'yaml';
import { freePorts } from '../cluster/free-ports.ts';
import { repositoryRoot } from '../repository.ts';

/** The alert rules that we publish. */
export const rulesFile: string = join(repositoryRoot, 'server/deploy/chart/files/alerts.yaml');

/** The rules in that file. */
export const alerts: readonly {
  readonly alert: string;
  readonly expr: string;
  readonly annotations: { readonly runbook: string };
}[] = parse(readFileSync(rulesFile, 'utf8')).groups[0].rules;

/** Creates a folder that is removed when the test ends. */
export function folderOf(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'tuplet-monitoring-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** An alert that fires. */
export interface FiringAlert {
  readonly labels: { readonly alertname: string };
  readonly annotations: { readonly summary: string };
}

/** An answer of Prometheus. */
interface Answer<Data> {
  readonly data?: Data;
  readonly error?: string;
}

/** A Prometheus that collects metrics every second. */
export class Prometheus {
  readonly #url: string;

  private constructor(url: string) {
    this.#url = url;
  }

  /** Starts one that ends with the test. It does not answer yet. */
  static async start(
    t: ExecutionContext,
    {
      targets,
      rules = rulesFile,
    }: { readonly targets: readonly string[]; readonly rules?: string },
  ): Promise<Prometheus> {
    const folder = folderOf(t);
    const config = {
      global: { scrape_interval: '1s', evaluation_interval: '1s' },
      rule_files: [rules],
      scrape_configs: [{ job_name: 'tuplet', static_configs: [{ targets }] }],
    };
    const file = join(folder, 'prometheus.yml');
    writeFileSync(file, JSON.stringify(config));
    const [port] = await freePorts(1);
    const address = `127.0.0.1:${port}`;
    const options = [`--storage.tsdb.path=${folder}/data`, `--web.listen-address=${address}`];
    const child = spawn('prometheus', [`--config.file=${file}`, ...options], { stdio: 'ignore' });
    t.teardown(() => child.kill('SIGKILL'));
    return new Prometheus(`http://${address}`);
  }

  /** Returns the results of a query. Empty while Prometheus starts. */
  async query(expr: string): Promise<readonly unknown[]> {
    const path = `query?query=${encodeURIComponent(expr)}`;
    const answer = await this.#ask<{ readonly result: readonly unknown[] }>(path);
    return answer?.result ?? [];
  }

  /** Returns the alerts that fire now. */
  async firing(): Promise<readonly FiringAlert[]> {
    type Alerts = readonly (FiringAlert & { readonly state: string })[];
    const answer = await this.#ask<{ readonly alerts: Alerts }>('alerts');
    return (answer?.alerts ?? []).filter(({ state }) => state === 'firing');
  }

  async #ask<Data>(path: string): Promise<Data | undefined> {
    const response = await fetch(`${this.#url}/api/v1/${path}`).catch(() => undefined);
    // It is still starting.
    if (response === undefined || response.status === 503) return undefined;
    const { data, error } = (await response.json()) as Answer<Data>;
    if (data === undefined) throw new Error(`${path}: ${error}`);
    return data;
  }
}
