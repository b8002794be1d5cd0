// Which URL gets a request: that of the destination's leader, or else the current one.

import { randomInt } from 'node:crypto'
import { now } from './time.js'

const DESTINATIONS_MAX = 1000
const LOOKUP_INTERVAL_SECONDS = 30
// A hint may name a leader that is dead, or that this client cannot reach.
const AVOID_SECONDS = 10
// In place of a node's number. It matches no hint, and is not looked up again.
const BALANCER = -1

export const destinationOf = (path: string) =>
  /^\/v1\/(topics|queues)\/[^/?]+/.exec(path)?.[0] ?? ''

/** Knows the URLs by their index. */
export class Nodes {
  readonly #follows: boolean
  readonly #urls: { number?: number; lookupAfter: number }[]
  readonly #leaders = new Map<string, number>()
  #current: number

  constructor(count: number, followLeader: boolean) {
    this.#follows = followLeader && count > 1
    this.#urls = Array.from({ length: count }, () => ({ lookupAfter: 0 }))
    this.#current = randomInt(count)
  }

  choose(path: string): number {
    const leader = this.#leaders.get(destinationOf(path))
    const index = leader === undefined ? -1 : this.#urls.findIndex((it) => it.number === leader)
    return index < 0 ? this.#current : index
  }

  /** How many failures it takes to have tried every URL. */
  tries(path: string): number {
    return this.#urls.length + Number(this.choose(path) !== this.#current)
  }

  /** The URL is not preferred again until it has responded to a lookup. */
  failed(index: number): void {
    const url = this.#urls[index]
    url.number = undefined
    url.lookupAfter = Math.max(url.lookupAfter, now() + AVOID_SECONDS)
    if (this.#current === index) this.#current = (index + 1) % this.#urls.length
  }

  /** Takes the `Millrace-Leader` of a response. Returns the URLs to look up. */
  hinted(index: number, path: string, leader: number): number[] {
    const destination = destinationOf(path)
    if (!this.#follows || !destination) return []
    const leaders = this.#leaders
    if (leaders.size >= DESTINATIONS_MAX && !leaders.has(destination)) leaders.clear()
    leaders.set(destination, leader)
    // A node never hints at itself, so this URL is a load balancer.
    if (this.#urls[index].number === leader) this.#urls[index].number = BALANCER
    if (this.#urls.some((it) => it.number === leader)) return []
    const due = this.#urls.filter((it) => it.number === undefined && it.lookupAfter <= now())
    for (const url of due) url.lookupAfter = now() + LOOKUP_INTERVAL_SECONDS
    return due.map((it) => this.#urls.indexOf(it))
  }

  identified(index: number, number?: number): void {
    this.#urls[index].number = number
  }
}
