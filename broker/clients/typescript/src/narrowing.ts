// Divides a failed batch into parts, until its bad messages are alone.

/** So many failed calls in a row suggest an outage, in which further calls would fail too. */
export const FAILURES_MAX = 30

interface Item {
  readonly message: { readonly key?: string }
}

/** The parts of a batch that the handler has yet to get again. */
export class Narrowing<T extends Item> {
  failuresInARow = 0
  hasDivided = false
  /** The next part is the last. */
  readonly #parts: T[][] = []

  /** Whether one more failure ends the narrowing. */
  get isLastChance(): boolean {
    return this.failuresInARow >= FAILURES_MAX
  }

  repeat(items: T[]): void {
    this.#parts.push(items)
  }

  halve(items: T[]): void {
    const middle = Math.ceil(items.length / 2)
    this.#parts.push(items.slice(middle), items.slice(0, middle))
    this.hasDivided = true
  }

  /** The messages of the next call, out of the unsettled ones. Empty if none is left. */
  nextPart(unsettled: T[], isOrdered: boolean): T[] {
    if (this.isLastChance) return farthest(unsettled, isOrdered)

    const waiting = new Set(unsettled)
    while (this.#parts.length) {
      const part = this.#parts.pop()!.filter((item) => waiting.has(item))
      if (part.length) return part
    }
    return []
  }
}

/** The last message that overtakes none of its key. It tells an outage from a bad stretch. */
function farthest<T extends Item>(items: T[], isOrdered: boolean): T[] {
  if (!isOrdered) return items.slice(-1)

  const firstOfKey = new Map<string | undefined, T>()
  for (const item of items) {
    if (!firstOfKey.has(item.message.key)) firstOfKey.set(item.message.key, item)
  }
  return [...firstOfKey.values()].slice(-1)
}
