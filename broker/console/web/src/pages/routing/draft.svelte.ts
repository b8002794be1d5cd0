// The version that the page for a change edits.
import { parse, RawJson, stringify, type Problem } from '../../api/client'
import { merge } from '../../api/merge'
import { jsonFaults, type Fault } from '../../editor/marks'
import { filterChanges, isScope, wayOf, type Way } from '../../filter'
import { draftOf, pinsOf, stageOf, type Draft, type Stage } from '../../pipeline'
import { placesOf, toOf, type Place } from '../plugin/Places.svelte'
import { isValid } from '../plugin/Stages.svelte'
import type { Routing } from './version'

export class RoutingDraft {
  way = $state<Way>('all')
  value = $state('')
  stages = $state<Draft[]>([])
  places = $state<Place[]>([])
  #start: Routing

  constructor(start: Routing) {
    this.#start = start
    Object.assign(this, wayOf(start))
    this.stages = start.plugins.map(draftOf)
    this.places = start.to ? placesOf(start.to) : []
  }

  /** Whether the form has everything that a request needs. */
  get isComplete(): boolean {
    const { way, value } = this
    const needsValue = way !== 'all' && way !== 'unmatched'
    const hasFilter = value.trim() !== '' && (!isScope(way) || jsonFaults(value).length === 0)
    const hasPlaces = this.places.every((place) => place.name)
    return (!needsValue || hasFilter) && hasPlaces && this.stages.every(isValid)
  }

  /** The version of a complete form. JSON stays as typed, so that large numbers stay exact. */
  get routing(): Routing {
    const { way, value } = this
    const changes = filterChanges(wayOf(this.#start), { way, value })
    const { filter } = merge({ filter: this.#start.filter }, changes) as Routing
    const isTyped = 'filter' in changes && isScope(way)
    return {
      filter: isTyped ? { ...filter, match: new RawJson(value) } : filter,
      unmatched: way === 'unmatched',
      plugins: this.stages.map(stageOf) as Stage[],
      to: this.#start.to && toOf(this.places, this.#start.to),
    }
  }
}

/** JSON text in which neither white space nor the order of members matters. */
function canonical(value: unknown): string {
  const sorted = (_: string, part: unknown) =>
    part?.constructor === Object ? Object.fromEntries(Object.entries(part).sort()) : part
  return JSON.stringify(parse(stringify(value ?? null), sorted))
}

export const isSame = (one: unknown, other: unknown) => canonical(one) === canonical(other)

export const isSameRouting = (one: Routing, other: Routing) =>
  !one.unmatched === !other.unmatched &&
  (['filter', 'plugins', 'to'] as const).every((part) => isSame(one[part], other[part]))

/** The version as the fields of a deployment or preview, which keep what they omit. */
export function requestOf({ filter, plugins, to }: Routing, current: Routing[]): object {
  const isKept = current.every((other) => isSame(filter, other.filter))

  // An older format refuses even empty pins, so they are sent only if some could be inherited.
  const couldInherit = current.some((other) => pinsOf(other.plugins).length > 0)
  const stages = couldInherit ? plugins.map((stage) => ({ lookups: {}, ...stage })) : plugins

  return { plugins: stages, to, filter: isKept ? undefined : (filter ?? null) }
}

/** The errors of a refused version, by the part of the form that they are about. */
export interface Faults {
  filter: Fault[]
  stages: Fault[][]
  /** Whether the parts have all errors of the refusal. */
  isPlaced: boolean
}

const STAGE = /^(?:\/admission)?\/(?:plugins\/(\d+)|then\/(\d+)|plugin)\/config(.*)$/

export function faultsOf(problem?: Problem): Faults {
  const faults: Faults = { filter: [], stages: [], isPlaced: !!problem?.errors.length }
  for (const { pointer, detail } of problem?.errors ?? []) {
    const [isStage, index, later, inner] = STAGE.exec(pointer) ?? []
    const at = later ? Number(later) + 1 : Number(index ?? 0)
    if (isStage) (faults.stages[at] ??= []).push({ detail, pointer: inner })
    else if (!pointer.startsWith('/filter/match')) faults.isPlaced = false
    else faults.filter.push({ detail, pointer: pointer.slice('/filter/match'.length) })
  }
  return faults
}
