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
  ...REQUEST_LIMITS,
] as const

export type LimitName = (typeof ACCOUNT_LIMITS)[number]

/** The limits that have a number: a field that was emptied holds `null`. */
export const given = (limits: object) =>
  Object.fromEntries(Object.entries(limits).filter(([, most]) => typeof most === 'number'))
