/** What a plugin says of itself. Users see it. */
export interface Description {
  /** Letters, digits, `.`, `_` and `-`, a letter first. */
  name: string;
  version: string;
  /** One sentence: what the plugin is for. */
  summary: string;
  /** JSON Schema 2020-12 of the configuration. The broker checks configurations against it. */
  configSchema?: object;
  /** Destinations that the plugin knows by name, whatever its configuration: what each is for. */
  destinations?: Record<string, string>;
}

/** What a plugin sees of each event. Ask for little: what is not asked for is not copied. */
export interface Wishes {
  /** Names of CloudEvents attributes, such as `type`, `subject` or an extension. */
  attributes?: string[];
  /** Whether the plugin reads the data. */
  body?: boolean;
}

/** One event, reduced to what the plugin wishes for. */
export interface Event {
  /** The attributes that the plugin wishes for, as far as the event has them. */
  readonly attributes: Record<string, string | undefined>;
  /** When the broker took the event in. */
  readonly acceptedAt: Date;
  /** The data as bytes. */
  readonly body?: Uint8Array;
  /** The data as text. */
  text(): string;
  /** The data, read as JSON. Rejects the event if it has none (`no_data`, `invalid_data`). */
  json(): any;
  /** The same for data that has to be an object. */
  object(): Record<string, any>;
  /** A copy of the data, checked like `json()`, to read and edit without parsing all of it. */
  document(): Document;
}

/** Member names and array indexes, such as `['items', 0]`. A negative index counts from the end. */
export type Path = readonly (string | number)[];

export type JsonType = 'object' | 'array' | 'string' | 'number' | 'boolean' | 'null';

/**
 * JSON data, which an output takes as its `data`. Of members with the same name the last one
 * counts. An edit drops the others along its path, and keeps all other bytes.
 */
export interface Document {
  /** A parsed copy of the value at `path`, or `undefined` if there is none. */
  get<Value = any>(path: Path): Value | undefined;
  /** Whether there is a value at `path`, which may be `null`. */
  has(path: Path): boolean;
  /** The JSON type of the value at `path`, or `undefined` if there is none. */
  typeOf(path: Path): JsonType | undefined;
  /**
   * Sets the value at `path`, and creates missing parents. An array's length appends to it. Rejects
   * the event (`invalid_data`) if a parent has another type than the path needs, or an index is out
   * of range.
   */
  set(path: Path, value: unknown): void;
  /** Removes the value at `path`, if there is one. Later elements of an array move up. */
  remove(path: Path): void;
}

/** What becomes of an event. What is left out stays as it is. */
export interface Change {
  /**
   * Other data. Bytes are sent as they are, and so is a string if the media type is not JSON. Other
   * values are written as JSON, and change another media type of the event to `application/json`.
   */
  data?: unknown;
  /** Attributes to set, as text, or to remove (`null`). */
  attributes?: Record<string, string | number | bigint | boolean | Date | null>;
}

/** One event to be delivered. */
export interface Output extends Change {
  /** Names of destinations; without any, every destination of the subscription. */
  to?: string[];
  /** Milliseconds after which receivers see the event. */
  delayMs?: number;
}

/** What a plugin remembers, of one subscription. Changes are kept with the outputs of the event. */
export interface State {
  /** The value of a key, if there is one. */
  get(key: string): any;
  /** Keeps a value that JSON can have; with `ttlMs`, for so long. */
  put(key: string, value: unknown, options?: { ttlMs?: number }): void;
  delete(key: string): void;
  /** Adds to a number, 1 when absent, and gives the sum. A key that is not there counts as 0. */
  add(key: string, number?: number): number;
  /** All keys with this beginning in their order, with their values. */
  entries(prefix?: string): Iterable<[key: string, value: any]>;
  /**
   * Sets a timer, which replaces a pending one with this key. `at` must be later than the event; a
   * number is milliseconds since 1970. `data` is any JSON value. The plugin must have `onTimer`.
   */
  setTimer(key: string, at: Date | number, data?: unknown): void;
  /** Cancels the timer with this key, if it is pending. */
  cancelTimer(key: string): void;
}

/** A number stands for its text. `null` and `undefined` find nothing. */
export type LookupKey = string | number | bigint | null | undefined;

/**
 * The tables and secret keys that the plugin's stage pins. They are available from the constructor
 * on, if the class has `static lookups = true`.
 *
 * The event fails with `plugin_denied`, which cannot be caught, if the stage does not pin `name`,
 * if `get` or `floor` names a secret lookup, or if `hmac` names a table or a missing secret.
 */
export interface Lookups {
  /** The parsed value of the row with exactly this key, or `undefined`. */
  get<Row = any>(name: string, key: LookupKey): Row | undefined;
  /**
   * The parsed value of the greatest key up to `key`, or `undefined`. If all keys of the table are
   * decimal numbers, they are compared by value, and otherwise by their bytes.
   */
  floor<Row = any>(name: string, key: LookupKey): Row | undefined;
  /** The 32 bytes of the HMAC-SHA-256 of `data` under the secret `key`. Text counts as UTF-8. */
  hmac(name: string, key: string, data: string | ArrayBuffer | ArrayBufferView): Uint8Array;
  /** The same as 64 lowercase hexadecimal digits. */
  hmac(
    name: string,
    key: string,
    data: string | ArrayBuffer | ArrayBufferView,
    encoding: 'hex',
  ): string;
}

export const lookups: Lookups;

/** What another version of the plugin remembers under a key. */
export interface OldEntry {
  readonly key: string;
  readonly value: any;
  /** How long events still find the value; for good when absent. */
  readonly ttlMs?: number;
}

/** A method may be `async`, and await promises and timers. */
export type Awaitable<Result> = Result | Promise<Result>;

interface Plugin {
  /** `{}` when absent. */
  readonly wishes?: Wishes;
}

/** Says whether an event goes on. */
export interface Filter extends Plugin {
  matches(event: Event): Awaitable<boolean>;
}

/** Chooses the destinations of an event. Without any, it is dropped. */
export interface Router extends Plugin {
  route(event: Event): Awaitable<string[]>;
}

/** Makes events of an event. Without any, it is dropped. */
export interface Transform extends Plugin {
  transform(event: Event): Awaitable<Output[]>;
}

/** Makes events of an event as a transform does, and remembers what the events before have said. */
export interface Stateful extends Plugin {
  handle(event: Event, state: State): Awaitable<Output[]>;
  /**
   * Called once for each timer, after all events accepted before its time and before all others.
   * `event` has the timer's data, and its time as `acceptedAt`.
   */
  onTimer?(key: string, event: Event, state: State): Awaitable<Output[]>;
  /**
   * Has a deployment with `state: migrate`: called for each key that the version before remembers.
   * What it keeps in `state` is what the plugin remembers from then on. If it throws, the version
   * before goes on.
   */
  migrate?(old: OldEntry, state: State): Awaitable<void>;
}

/** Checks an event before a topic takes it in; answers how it is changed, or nothing. */
export interface Admission extends Plugin {
  admit(event: Event): Awaitable<Change | true | undefined | void>;
}

/** What a module of a plugin exports as `default`. */
export interface PluginClass {
  readonly description: Description;
  /** Whether the plugin uses `lookups`. */
  readonly lookups?: boolean;
  /**
   * Called with the configuration, and with the names of the destinations that the subscription
   * declares: `default` alone when it has a single one, and none when they are not known yet.
   * Throws a `Problem` when the configuration is wrong.
   */
  new (config: any, destinations: string[]): Filter | Router | Transform | Stateful | Admission;
}

/** Fails the event, which can never succeed. An admission refuses it. */
export class Reject extends Error {
  /**
   * @param code For programs, and stable: small letters, digits and `_`.
   * @param detail For people.
   * @param pointer Where, for an admission: a JSON Pointer such as `/data/total`.
   */
  constructor(code: string, detail: string, pointer?: string);
  readonly code: string;
  readonly pointer: string;
}

/** Fails the event, which may succeed another time: the broker tries it once more, alone. */
export class Retry extends Error {
  constructor(code: string, detail: string);
  readonly code: string;
}

/** Says what is wrong with a configuration. */
export class Problem extends Error {
  /** @param pointer JSON Pointer into the configuration; empty for all of it. */
  constructor(pointer: string, message: string);
  readonly pointer: string;
  /** Throws a problem when the subscription does not declare this destination. */
  static unlessDeclared(pointer: string, name: string, destinations: string[]): void;
}
