// Applies the changes of a form to a configuration. The broker may be newer than this console, so
// a configuration can have fields, at any depth, that no form knows.

type Fields = Record<string, unknown>

const isPlain = (value: unknown): value is Fields =>
  value instanceof Object && Object.getPrototypeOf(value) === Object.prototype

/**
 * `stored` with `changes`. Plain objects are merged, `undefined` removes a field, and any other
 * value replaces it. A field that `changes` does not name stays as it is.
 */
export function merge(stored: unknown, changes: unknown): unknown {
  if (!isPlain(changes)) return changes
  const result = isPlain(stored) ? { ...stored } : {}
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined) delete result[name]
    else result[name] = merge(result[name], value)
  }
  return result
}

/** Changes that remove all `alternatives` except those that `chosen` has. */
export const oneOf = (alternatives: readonly string[], chosen: object): Fields => ({
  ...Object.fromEntries(alternatives.map((name) => [name, undefined])),
  ...chosen,
})

/**
 * What the broker adds to a configuration. It ignores these fields in a `PUT`, so the list need not
 * be complete. It lacks `topic`, which is a setting of notifiers.
 */
const ADDED = [
  'name',
  'version',
  'created_at',
  'updated_at',
  'counters',
  'group',
  'moving',
  'partitioning',
  'next_at',
  'has_policy',
  'webhook_secrets',
  'project',
  'change',
  'dormant',
]

/** The configuration in a response. It keeps `null`, which can differ from the default. */
export const configOf = (resource: object = {}): Fields =>
  Object.fromEntries(Object.entries(resource).filter(([name]) => !ADDED.includes(name)))
