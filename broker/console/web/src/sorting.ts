// Lists in the order that the address names, a page at a time.
import type { Ranking } from './figures'
import { router } from './route.svelte'
import { ROWS } from './ui/Pages.svelte'

type Key<T> = (item: T) => number | string

/** The items as `?sort=` has them: texts from A on, numbers the largest first; `-` turns that. */
export function sorted<T extends { name: string }>(
  items: T[],
  keys: Record<string, Key<T>>,
  usual: string,
): T[] {
  const chosen = router.now.query.get('sort') ?? usual
  const key = keys[chosen.replace('-', '')] ?? ((item: T) => item.name)
  const turn = chosen.startsWith('-') ? -1 : 1
  return [...items].sort((a, b) => {
    const [one, other] = [key(a), key(b)]
    const order = typeof one === 'number' ? Number(other) - one : one.localeCompare(String(other))
    return order * turn || a.name.localeCompare(b.name)
  })
}

/** The rows of a list that is too long to load, and so is searched and sorted by the broker. */
export const RANKED_MAX = 200

/** The search and order in the address, for the broker. */
export function ranking(keys: object): Ranking {
  const { query } = router.now
  const chosen = query.get('sort') ?? ''
  const sort = Object.hasOwn(keys, chosen.replace(/^-/, '')) ? chosen : 'name'
  return { contains: query.get('find') ?? '', sort, limit: RANKED_MAX }
}

/** The rows of the page that the address names. */
export function page<T>(items: T[]): T[] {
  const first = Number(router.now.query.get('page') ?? 0) * ROWS
  return items.slice(first, first + ROWS)
}
