// Searches all topics for the events with an id, subject or key, as `millrace find` does.
import { call } from '../api/client'

export interface FoundEvent {
  topic: string
  sequence: number
  id: string
  acceptedAt: string
}

export interface Found {
  /** The newest matches, newest first. */
  events: FoundEvent[]
  matches: number
  /** The topics that were not searched to their end. */
  unsearched: string[]
}

const ATTRIBUTES = ['id', 'subject', 'partitionkey', 'routingkey']
const PAGE = 1_000
const KEPT = 9

/** The search of one topic ends after this many matches, each of which is downloaded. */
const MATCHES_MAX = 10_000

/** A consumer sees the id `ID#TOPIC/SUBSCRIPTION/N` of a split event, but the topic has only `ID`. */
function filterFor(text: string) {
  const originalIds = [...text.matchAll(/(?<=.)#(?=.*\/)/g)].map(({ index }) =>
    text.slice(0, index),
  )
  const alternatives = ATTRIBUTES.map((name) => ({
    [name]: name === 'id' ? [text, ...originalIds] : [text],
  }))
  return { match: { $or: alternatives } }
}

/** Adds the matches of a topic, and returns whether it was searched to its end. */
async function searchTopic(topic: string, text: string, found: Found, signal: AbortSignal) {
  const matchesBefore = found.matches
  let after: string | undefined
  do {
    const page = await call('post', '/v1/topics/{topic}/search', {
      path: { topic },
      body: { filter: filterFor(text), limit: PAGE, after },
      signal,
      isQuestion: true,
    })
    const events = page.items.map(({ sequence, event, accepted_at }) => ({
      topic,
      sequence,
      id: event.id,
      acceptedAt: accepted_at,
    }))

    found.matches += events.length
    found.events = [...found.events, ...events]
      .sort((a, b) => b.acceptedAt.localeCompare(a.acceptedAt) || b.sequence - a.sequence)
      .slice(0, KEPT)
    after = page.next
  } while (after && found.matches - matchesBefore < MATCHES_MAX)
  return !after
}

export async function searchEverywhere(text: string, signal: AbortSignal): Promise<Found> {
  const found: Found = { events: [], matches: 0, unsearched: [] }
  let after: string | undefined
  do {
    const topics = await call('get', '/v1/topics', { query: { limit: PAGE, after }, signal })
    for (const { name, retention_bytes } of topics.items) {
      const isSearched =
        retention_bytes !== 0 && (await searchTopic(name, text, found, signal).catch(() => false))
      signal.throwIfAborted()
      if (!isSearched) found.unsearched.push(name)
    }
    after = topics.next
  } while (after)
  return found
}
