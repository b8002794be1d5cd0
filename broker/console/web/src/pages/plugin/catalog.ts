// The plugins that can be used, and where they are used.
import { call } from '../../api/client'
import { aliases, SHOWN_MAX, subscriptions, type Subscription } from '../../figures'
import { ofAdmission, ofSubscription, routes, type Stage, type Target } from '../../pipeline'

/** How long a request may take that can compile a plugin, in milliseconds. */
export const COMPILING = 15 * 60_000

export interface Listed {
  name: string
  versions: string[]
  declared_versions?: Record<string, string>
  /** The description of the version that comes with the broker, if there is one. */
  shipped?: string
}

/** Stored and shipped plugins, by name. */
export async function plugins(signal: AbortSignal): Promise<Listed[]> {
  const page = await call('get', '/v1/plugins', { query: { limit: SHOWN_MAX }, signal })
  const all = new Map<string, Listed>(page.items.map((one) => [one.name, one]))
  for (const { name, version, description } of page.shipped ?? []) {
    const versions = [...new Set([version, ...(all.get(name)?.versions ?? [])])]
    // The newest comes first, since a new stage should take it.
    versions.sort((one, other) => other.localeCompare(one, 'en', { numeric: true }))
    all.set(name, { ...all.get(name), name, versions, shipped: description })
  }
  return [...all.values()].sort((one, other) => one.name.localeCompare(other.name))
}

/** A stored version, with the one that its author gave it. */
export const withDeclared = (version: string, declared?: string | null) =>
  declared ? `${version} (${declared})` : version

/** All subscriptions and admissions. A user who may not list topics sees the subscriptions. */
export async function targets(signal: AbortSignal): Promise<Target[]> {
  const topics = call('get', '/v1/topics', { query: { limit: SHOWN_MAX }, signal })
  const [feeds, admissions] = await Promise.all([
    subscriptions(signal),
    topics.then(
      ({ items }) => items.map(ofAdmission),
      () => [],
    ),
  ])
  return [...feeds.items.map(ofSubscription), ...admissions]
}

/** The permissions that a deployment of these stages would have to accept. */
export async function permissions(target: Target, stages: Stage[], to?: Subscription['to']) {
  const { base, path } = routes(target)
  const query = (to && { destinations: aliases(to).join() }) as never
  const options = { path, query, isQuestion: true, patience: COMPILING }
  const each = await Promise.all(
    stages.map((body) => call('post', `${base}/permissions`, { ...options, body })),
  )
  return [...new Set(each.flatMap((one) => one.added))]
}

/** Waits for a pause in typing: the next keystroke aborts `signal`. */
export async function pause(signal: AbortSignal) {
  await new Promise((resolve) => setTimeout(resolve, 250))
  signal.throwIfAborted()
}
