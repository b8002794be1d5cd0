// A version is a filter, stages and destinations. These functions read and describe one.
import { indented, whole, type Schemas } from '../../api/client'
import { configOf, merge } from '../../api/merge'
import { destinations, type Subscription } from '../../figures'
import { draftOf, label, pinsOf, stages, type Stage, type Target } from '../../pipeline'
import { dryPut } from '../../rights.svelte'
import { link } from '../../route.svelte'
import { lookupsText } from '../../text/lookups'
import { routingText } from '../../text/routing'

export interface Routing {
  filter?: Schemas['FilterConfig'] | null
  unmatched?: boolean
  plugins: Stage[]
  /** Absent for an admission. */
  to?: Subscription['to']
}

/** The version that remains if a trial fails. */
export function established({ subscription, stages }: Target): Routing {
  const { filter, unmatched, to } = subscription ?? {}
  return { filter, unmatched, plugins: stages, to }
}

/** The version on trial. It has the parts of the other one that it does not name. */
export function onTrial(target: Target): Routing | undefined {
  const [{ canary }, other] = [target, established(target)]
  if (!canary) return undefined
  const filter = canary.filter === undefined ? other.filter : canary.filter
  return { ...other, filter, plugins: stages(canary), to: canary.to ?? other.to }
}

/** The version that handles the events, apart from the share of a canary. */
export const running = (target: Target): Routing =>
  target.canary?.share_percent === 100 ? onTrial(target)! : established(target)

/** A version as text, in which a difference is easy to read. */
export function describe({ filter, plugins, to }: Routing): string {
  const text = routingText()
  const places = (to ? destinations(to) : []).map(({ as, queue, topic }) => {
    return `${as ? `${as} → ` : ''}${queue ?? `${text.topic} ${topic}`}`
  })
  const stage = (one: Stage, at: number) =>
    [
      `# ${text.stage(at + 1)}: ${label([one])}`,
      ...pinsOf([one]).map((pin) => `# ${lookupsText().title}: ${pin}`),
      draftOf(one).text.trimEnd(),
    ].join('\n')
  const parts = [
    ...(filter ? [`# ${text.filter}\n${indented(filter)}`] : []),
    ...plugins.map(stage),
    ...(to ? [`# ${text.destinations}\n${places.join('\n')}`] : []),
  ]
  return parts.join('\n') || `# ${text.noStages}`
}

/** The path of a target's resource, below `/v1`. */
const pathOf = ({ topic, subscription }: Target) =>
  subscription ? ['topics', topic, 'subscriptions', subscription.name] : ['topics', topic]

/** The fields of a target's resource that store a version, without a trial. */
export function fieldsOf(target: Target, { filter, unmatched, plugins, to }: Routing): object {
  if (target.subscription) {
    const own = { filter: filter ? whole(filter) : undefined, unmatched, to: whole(to) }
    return { ...own, plugin: undefined, plugins, canary: undefined }
  }
  const [plugin, ...then] = plugins
  const admission = plugin && whole({ plugin, then: then.length > 0 ? then : undefined })
  return { admission, admission_canary: undefined }
}

/** For a dry run, the `PUT` of a target with another version, or as it is. */
export const putOf = (target: Target, routing?: Routing) =>
  dryPut(pathOf(target), merge(configOf(target.resource), routing ? fieldsOf(target, routing) : {}))

const ADMISSION = '@admission'

export const isAdmission = (name: string) => name === ADMISSION

export const pageOf = ({ topic, subscription }: Target) =>
  subscription
    ? link(['topics', topic, subscription.name])
    : link(['topics', topic], { tab: 'admission' })

/** The page for a change. It can start from a kept `version`, or with another `plugin` version. */
export const changeOf = (target: Target, start: { version?: string; plugin?: string } = {}) =>
  link(['topics', target.topic, target.subscription?.name ?? ADMISSION, 'change'], start)

/** The key of a target's resource in a project file. */
export const projectKey = ({ topic, subscription }: Target) =>
  subscription
    ? { section: 'subscriptions', key: `${topic}/${subscription.name}` }
    : { section: 'topics', key: topic }
