import { RawJson } from '../api/client'
import { ATTRIBUTES, filterOf, isAttribute, isScope, type Attribute, type Way } from '../filter'
import { router } from '../route.svelte'
import { isJson } from '../ui/Compose.svelte'

export const SEARCH_WAYS = [...ATTRIBUTES, 'attributes', 'data', 'message', 'tags', 'keys'] as const

/** The fields that all search requests share. */
export interface Conditions {
  filter?: object | null
  from_time?: string
  to_time?: string
}

const parameter = (name: string) => router.now.query.get(name) ?? ''
export const toUtc = (local: string) => local && new Date(local).toISOString()

/** A time as the value of a `datetime-local` input. */
export function toLocal(utc: string): string {
  const at = new Date(utc)
  return new Date(+at - at.getTimezoneOffset() * 60_000).toJSON()?.slice(0, 19) ?? ''
}

export function searchFilter(way: Way | Attribute, value: string): Conditions['filter'] {
  if (isAttribute(way)) return { match: { [way]: [value] } }
  if (!isScope(way)) return filterOf(way, value)
  // Raw text keeps every digit. A link may have invalid JSON, which the broker rejects as a string.
  return { scope: way, match: isJson(value) ? new RawJson(value) : value }
}

/** The inputs of a search form, and the submitted search, which is part of the page's URL. */
export class Query {
  #way = $derived(SEARCH_WAYS.find((one) => one === parameter('by')) ?? 'subject')
  #value = $derived(parameter('match'))
  #from = $derived(parameter('from'))
  #to = $derived(parameter('to'))

  way = $derived(this.#way)
  value = $derived(this.#value)
  from = $derived(toLocal(this.#from))
  to = $derived(toLocal(this.#to))

  /** Whether the inputs differ from the submitted search. */
  readonly isEdited = $derived(
    this.value !== this.#value ||
      (this.value !== '' && this.way !== this.#way) ||
      toLocal(this.from) !== toLocal(this.#from) ||
      toLocal(this.to) !== toLocal(this.#to),
  )

  readonly isValid = $derived(!this.value || !isScope(this.way) || isJson(this.value))

  /** The submitted search, if there is one. */
  readonly conditions = $derived.by((): Conditions | undefined => {
    if (!this.#value && !this.#from && !this.#to) return undefined
    return {
      filter: this.#value ? searchFilter(this.#way, this.#value) : undefined,
      from_time: this.#from || undefined,
      to_time: this.#to || undefined,
    }
  })

  submit() {
    const { way, value, from, to } = this
    router.set({ by: value && way, match: value, from: toUtc(from), to: toUtc(to) })
  }

  /** Submits the search for the last `seconds`. */
  submitRecent(seconds: number) {
    this.from = toLocal(new Date(Date.now() - seconds * 1_000).toISOString())
    this.to = ''
    this.submit()
  }

  clear() {
    this.value = this.from = this.to = ''
    this.submit()
  }
}
