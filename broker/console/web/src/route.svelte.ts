// The address of the page behind `#`: `#/queues/orders?tab=settings`.

export interface Route {
  /** The parts of the path, decoded. */
  path: string[]
  query: URLSearchParams
}

function read(): Route {
  const [path = '', query] = location.hash.slice(1).split('?')
  const parts = path.split('/').filter((part) => part !== '')
  return { path: parts.map(decode), query: new URLSearchParams(query) }
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part)
  } catch {
    return part
  }
}

class Router {
  now = $state.raw(read())

  constructor() {
    addEventListener('hashchange', () => (this.now = read()))
  }

  /** Changes parameters in place, without a step in the history. Empty ones go. */
  set(changes: Record<string, string>) {
    // Not `now`: the browser changes the address first, and tells of the change later.
    const { path, query } = read()
    for (const [name, value] of Object.entries(changes)) {
      if (value) query.set(name, value)
      else query.delete(name)
    }
    history.replaceState(null, '', link(path, Object.fromEntries(query)))
    this.now = read()
  }
}

export const router = new Router()

/** The link to a page. */
export function link(path: string[], query: Record<string, string> = {}): string {
  const parameters = new URLSearchParams(query).toString()
  return `#/${path.map(encodeURIComponent).join('/')}${parameters && `?${parameters}`}`
}

/** The link to a lookup, given as `NAME` or `NAME@VERSION`, or else to all lookups. */
export const lookupLink = (name?: string) =>
  link(['plugins'], { tab: 'lookups', ...(name && { lookup: name.split('@')[0]! }) })

/** The link to a message that is still in its queue, or else to the queue. */
export function messageLink(queue: string, sequence?: number): string {
  if (!sequence) return link(['queues', queue])
  return link(['queues', queue], { after: String(sequence - 1), message: String(sequence) })
}

/** Opens a page. */
export function open(path: string[], query: Record<string, string> = {}) {
  location.hash = link(path, query)
}
