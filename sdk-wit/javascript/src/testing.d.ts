import type { PluginClass } from './index.js';

/** An event in CloudEvents JSON. `specversion`, `id`, `source` and `type` may be left out. */
export type TestEvent = { data?: unknown; data_base64?: string; [attribute: string]: unknown };

/** Why a plugin failed. */
export type Reason = { code: string; detail: string; pointer?: string };

/** What a plugin answers, in the form that files with cases have. */
export type Answer =
  | { keep: boolean }
  | { to: string[] }
  | { outputs: { to: string[]; attributes: object; data?: unknown; delay_ms?: number }[] }
  | { reject: Reason };

/** A table's rows by key, or a secret lookup's dummy keys by name, as in files with cases. */
export type TestLookup = { rows: Record<string, unknown> } | { secrets: Record<string, string> };

/** A configured plugin, called as the broker calls it. */
export class Harness {
  /** Throws what is wrong with the configuration, as a list. */
  constructor(
    Plugin: PluginClass,
    setup?: { config?: unknown; destinations?: string[]; lookups?: Record<string, TestLookup> },
  );
  run(event: TestEvent): Answer;
  /** Advances the clock, which otherwise stands still, and returns the result of each timer. */
  advance(ms: number): Answer[];
  /**
   * Has the plugin make its state of what another version remembers, values by key. Gives its new
   * state, or why it failed.
   */
  migrate(old: Record<string, unknown>): { state: Record<string, any> } | { reject: Reason };
}

/** Makes a test of each case in a file, the same that `millrace plugin test` runs in the sandbox. */
export function testCases(Plugin: PluginClass, file: string | URL): void;
