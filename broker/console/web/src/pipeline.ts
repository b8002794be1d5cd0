// A version of a subscription's processing is a list of plugins. The API shows one stage as
// `plugin`, and any other number as `plugins`.
import { indented, RawJson, type Schemas } from './api/client'
import type { Subscription, Topic } from './figures'

export type Stage = Schemas['PluginBinding']

/** Whether `NAME@VERSION` is the shipped plugin whose configuration is an expression. */
export const isJq = (version: string) => /^jq@1\.[0-3]\.0$/.test(version)

export const stages = (of?: { plugin?: Stage | null; plugins?: Stage[] | null } | null): Stage[] =>
  of?.plugin ? [of.plugin] : (of?.plugins ?? [])

type Versions = { canary?: Schemas['Canary'] | null } & NonNullable<Parameters<typeof stages>[0]>

/** The new version of a guarded switch. It handles all events, but is stored as the canary. */
const switched = (of?: Versions | null) => (of?.canary?.share_percent === 100 ? of.canary : null)

/** The plugins that handle a subscription's events, apart from the share of a canary. */
export const inForce = (of: Versions) => stages(switched(of) ?? of)

/** The destinations of that version. */
export const toInForce = (of: Subscription) => switched(of)?.to ?? of.to

export const label = (all: Stage[]) => all.map((one) => `${one.name}@${one.version}`).join(' | ')

/** The lookup versions that stages pin, as `NAME@VERSION`. */
export function pinsOf(all: (Stage | undefined)[]): string[] {
  const pins = all.flatMap((stage) => Object.entries(stage?.lookups ?? {}))
  return [...new Set(pins.map((pin) => pin.join('@')))]
}

/** A stage in a form. `text` is the expression of `jq`, or else the configuration as JSON. */
export interface Draft {
  version: string
  text: string
  /** The stored stage. Lists are not merged, so each item carries the fields that forms lack. */
  stored?: Stage
}

export function draftOf(stage: Stage): Draft {
  const version = label([stage])
  const { expression } = (stage.config ?? {}) as { expression?: string }
  const text = (isJq(version) && expression) || indented(stage.config)
  return { version, text, stored: stage }
}

/** What stages do: the expression of `jq`, and the name of any other plugin. */
export const bareRule = (all: Stage[]) =>
  all.map((stage) => (isJq(label([stage])) ? draftOf(stage).text : label([stage]))).join(' | ')

/** What stages do, followed by their pins. */
export function rule(all: Stage[]): string {
  const pins = pinsOf(all).join(', ')
  return bareRule(all) + (pins && ` · ${pins}`)
}

/** The stage for a request. The configuration is sent as typed, so that large numbers stay exact. */
export function stageOf(draft: Draft) {
  const [name = '', version = ''] = draft.version.split('@')
  const config = isJq(draft.version)
    ? { ...(draft.stored?.config as object), expression: draft.text }
    : new RawJson(draft.text || '{}')
  return { ...draft.stored, name, version, config }
}

/** Where a version is deployed: a subscription, or the admission of a topic. */
export interface Target {
  topic: string
  subscription?: Subscription
  /** The subscription, or the topic of an admission. */
  resource: Subscription | Topic
  title: string
  /** The version of the resource, for preconditions. */
  version: number
  stages: Stage[]
  canary?: Schemas['Canary']
}

export const ofSubscription = (subscription: Subscription): Target => ({
  topic: subscription.topic!,
  subscription,
  resource: subscription,
  title: `${subscription.topic} / ${subscription.name}`,
  version: subscription.version,
  stages: stages(subscription),
  canary: subscription.canary,
})

export const ofAdmission = (topic: Topic): Target => ({
  topic: topic.name,
  resource: topic,
  title: `${topic.name} (admission)`,
  version: topic.version,
  stages: [...stages(topic.admission), ...(topic.admission?.then ?? [])],
  canary: topic.admission_canary,
})

/** Whether a target runs a version of a plugin, for all events or for some. */
export const uses = (target: Target, name: string) =>
  [...target.stages, ...stages(target.canary)].some((one) => one.name === name)

const SUBSCRIPTION = '/v1/topics/{topic}/subscriptions/{subscription}'

/** The start of a target's routes. An admission has the same routes and bodies below it. */
export function routes({ topic, subscription }: Target) {
  const base = (subscription ? SUBSCRIPTION : '/v1/topics/{topic}/admission') as typeof SUBSCRIPTION
  return { base, path: { topic, subscription: subscription?.name ?? '' } }
}
