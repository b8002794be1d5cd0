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

type Called = 'matches' | 'route' | 'transform' | 'handle' | 'admit' | 'onTimer' | 'migrate';

/** The names of a plugin's `async` methods. */
type AsyncMethods<Plugin> = {
  [Name in Called & keyof Plugin]: Plugin[Name] extends (...values: any[]) => infer Result
    ? 0 extends 1 & Result
      ? never
      : [Result] extends [never]
        ? never
        : [Result] extends [Promise<unknown>]
          ? Name
          : never
    : never;
}[Called & keyof Plugin];

/** A promise of the value if the plugin has an `async` method, and otherwise the value. */
export type Given<Class extends PluginClass, Value> = [
  NonNullable<AsyncMethods<InstanceType<Class>>>,
] extends [never]
  ? Value
  : Promise<Value>;

/** A configured plugin, called as the broker calls it. */
export class Harness<Class extends PluginClass = PluginClass> {
  /** Throws what is wrong with the configuration, as a list. */
  constructor(
    Plugin: Class,
    setup?: { config?: unknown; destinations?: string[]; lookups?: Record<string, TestLookup> },
  );
  run(event: TestEvent): Given<Class, Answer>;
  /** Advances the clock, which otherwise stands still, and returns the result of each timer. */
  advance(ms: number): Given<Class, Answer[]>;
  /**
   * Has the plugin make its state of what another version remembers, values by key. Gives its new
   * state, or why it failed.
   */
  migrate(
    old: Record<string, unknown>,
  ): Given<Class, { state: Record<string, any> } | { reject: Reason }>;
}

/** Makes a test of each case in a file, the same that `millrace plugin test` runs in the sandbox. */
export function testCases(Plugin: PluginClass, file: string | URL): void;
