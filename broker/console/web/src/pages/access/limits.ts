// The limits that users and accounts can have.

export const REQUEST_LIMITS = [
  'requests_per_second',
  'bytes_per_second',
  'requests_in_flight',
  'connections',
] as const

export const ACCOUNT_LIMITS = [
  'topics',
  'queues',
  'subscriptions',
  'stored_bytes',
  'lookup_bytes',
  ...REQUEST_LIMITS,
] as const

export type LimitName = (typeof ACCOUNT_LIMITS)[number]

/** The limits of a form, as changes. A field that was emptied holds `null`, and is removed. */
export const changes = (limits: Partial<Record<LimitName, number>>) =>
  Object.fromEntries(ACCOUNT_LIMITS.map((name) => [name, limits[name] ?? undefined]))
