// The settings of things as forms show them: which fields, in which groups, and of what kind.

export type Kind =
  | 'seconds'
  | 'number'
  | 'bytes'
  | 'text'
  | 'secret'
  | 'lines'
  | 'flag'
  | 'list'
  | 'json'
  | readonly string[]

export interface Field {
  /** Where it is in the configuration, as in `push.url`. */
  path: string
  kind: Kind
  /** What the broker uses if the field is empty. */
  unset: number | 'none' | 'never' | 'unlimited'
  /** Whether a resource with this configuration can have the setting. By default, all can. */
  applies?: (config: Config) => boolean
  /** The part of the configuration that this field turns on, alone or as one of several. */
  opens?: string
  /** Whether a flag is on if the configuration lacks it. Only the other value is ever sent. */
  isOnByDefault?: boolean
}

export type Config = Record<string, unknown>

const field = (path: string, kind: Kind, unset: Field['unset'] = 'none'): Field => ({
  path,
  kind,
  unset,
})

const isPulled = (queue: Config) => !queue.push
const isRelay = (queue: Config) => !!read(queue, 'push.topic')
const unlessRelay = (one: Field): Field => ({ ...one, applies: (queue) => !isRelay(queue) })
const canLimitLeases = (queue: Config) =>
  isPulled(queue) && ![queue.partitions, queue.max_partitions].some((count) => Number(count) > 1)

export const QUEUE = {
  delivery: [
    field('visibility_seconds', 'seconds', 30),
    field('wait_seconds', 'seconds', 0),
    field('delay_seconds', 'seconds', 0),
    field('retry_seconds', 'list'),
    field('max_received_per_second', 'number', 'unlimited'),
    { ...field('max_leased', 'number', 'unlimited'), applies: canLimitLeases },
    {
      ...field('max_leased_per_key', 'number', 'unlimited'),
      applies: (queue) => queue.kind === 'fair' && canLimitLeases(queue),
    },
    { ...field('paused', 'flag'), applies: isPulled },
  ],
  keeping: [
    field('retention_seconds', 'seconds', 345_600),
    field('ttl_seconds', 'seconds', 'unlimited'),
    field('rewind_seconds', 'seconds', 0),
    field('idle_seconds', 'seconds', 'never'),
    { ...field('history', 'flag'), isOnByDefault: true },
  ],
  limits: [
    field('max_entries', 'number', 'unlimited'),
    field('max_bytes', 'bytes', 'unlimited'),
    field('overflow', ['refuse', 'drop_oldest', 'dead_letter']),
    field('max_sent_per_second', 'number', 'unlimited'),
    field('partitions', 'number', 1),
    field('max_partitions', 'number'),
    field('ignore_unknown_parameters', 'flag'),
  ],
  letters: [
    field('dead_letter.queue', 'text'),
    field('dead_letter.max_receives', 'number'),
    field('dead_letter.expired', 'flag'),
  ],
  push: [
    { ...field('push.url', 'text'), opens: 'push' },
    { ...field('push.topic', 'text'), opens: 'push' },
    unlessRelay({ ...field('push.reply.topic', 'text'), opens: 'push.reply' }),
    unlessRelay(field('push.format', ['binary', 'structured', 'batch', 'sns'])),
    unlessRelay(field('push.max_in_flight', 'number', 10)),
    unlessRelay(field('push.reject_statuses', 'list')),
    { ...field('push.paused', 'flag'), applies: (queue) => !isPulled(queue) },
    unlessRelay(field('push.headers', 'json')),
    unlessRelay(field('push.ca', 'lines')),
  ],
  oauth: [
    { ...field('push.oauth.token_url', 'text'), opens: 'push.oauth' },
    field('push.oauth.client_id', 'text'),
    field('push.oauth.client_secret', 'secret'),
    field('push.oauth.scope', 'text'),
    field('push.oauth.audience', 'text'),
    field('push.oauth.resource', 'text'),
    field('push.oauth.form', 'json'),
    field('push.oauth.client_auth', ['basic', 'body']),
    field('push.oauth.ca', 'lines'),
  ].map((one) => ({ ...one, applies: (queue: Config) => !isPulled(queue) && !isRelay(queue) })),
} satisfies Record<string, Field[]>

export const TOPIC = {
  keeping: [
    field('retention_seconds', 'seconds', 86_400),
    field('retention_bytes', 'bytes', 2 ** 30),
  ],
  limits: [
    field('max_message_bytes', 'bytes', 2 ** 20),
    field('max_published_per_second', 'number', 'unlimited'),
    field('deduplication_seconds', 'seconds', 300),
    field('key_required', 'flag'),
    field('ignore_unknown_parameters', 'flag'),
  ],
  schema: [field('schema_mode', ['reject', 'warn']), field('schema', 'json')],
} satisfies Record<string, Field[]>

export function read(config: Config, path: string): unknown {
  return path.split('.').reduce<unknown>((part, key) => (part as Config | undefined)?.[key], config)
}

/** The configuration with another value; an empty one leaves the field out, and an empty part. */
export function write(config: Config, path: string, value: unknown): Config {
  const [first = '', ...rest] = path.split('.')
  const inner =
    rest.length > 0 ? write((config[first] ?? {}) as Config, rest.join('.'), value) : value
  const isGone =
    inner === undefined ||
    inner === '' ||
    (rest.length > 0 && Object.keys(inner as object).length === 0)
  const { [first]: _, ...others } = config
  return isGone ? others : { ...config, [first]: inner }
}
