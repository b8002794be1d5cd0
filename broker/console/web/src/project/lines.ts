// Writes a resource as the lines of a project file. It loads on demand, with the YAML library.
import { Document, Scalar, visit } from 'yaml'

import { LongInteger, parse, stringify } from '../api/client'
import { configOf } from '../api/merge'
import { withoutUnused } from '../pages/queue/feed'
import { isJq, label, stages, type Stage } from '../pipeline'
import { dryPut, dryRun } from '../rights.svelte'

type Config = Record<string, unknown>

/** Trials are not part of a project file, and `fifo` repeats `kind`. */
const OMITTED = ['canary', 'admission_canary', 'fifo']

/** Asks the broker for the defaults of a kind, as `millrace config export` does. */
async function defaultsOf(section: string): Promise<Config> {
  const name = 'millrace-defaults'
  const samples: Record<string, ReturnType<typeof dryPut>> = {
    queues: dryPut(['queues', name], {}),
    topics: dryPut(['topics', name], {}),
    subscriptions: dryPut(['topics', name, 'subscriptions', name], { to: { queue: name } }),
  }
  const at = Object.keys(samples).indexOf(section)
  if (at < 0) return {}
  const checked = await dryRun({ plan: true, requests: Object.values(samples) }).catch(() => {})
  return (checked?.results[at]?.after ?? {}) as Config
}

function shortStage(stage: Stage): object {
  const { expression, ...others } = (stage.config ?? {}) as Config
  const names = Object.keys(stage.lookups ?? {})
  // A file names only the lookups. `apply` takes the versions from their files, or keeps the pins.
  const lookups = names.length > 0 ? names : undefined

  // The short form stands for every version since 1.1.0, since they have the same results.
  const isInterchangeable = isJq(label([stage])) && stage.version !== '1.0.0'
  const isShort = isInterchangeable && Object.keys(others).length === 0
  return isShort ? { lookups, jq: expression } : { ...stage, lookups }
}

function shortSubscription({ plugin, plugins, filter, to, ...settings }: Config): Config {
  const all = stages({ plugin, plugins } as never).map(shortStage)
  const [only] = all.length === 1 ? all : []
  const pipeline = only && 'jq' in only ? only : all.length > 0 && { plugins: all }
  const named = Object.entries((to as { destinations?: Config }).destinations ?? {})
  const short = named.map(([name, place]) => [name, (place as Config).queue ?? place])
  const places = named.length > 0 ? { destinations: Object.fromEntries(short) } : { to }
  return { filter: filter ?? undefined, ...pipeline, ...places, ...settings }
}

function shortTopic({ admission, ...settings }: Config): Config {
  const { plugin, then = [] } = (admission ?? {}) as { plugin?: Stage; then?: Stage[] }
  const all = [...stages({ plugin }), ...then].map(shortStage)
  return { ...settings, admission: all.length > 1 ? all : all[0] }
}

/** Responses have `null` for the value of a header or credential. A file names its variable. */
function nameSecrets(secrets: unknown) {
  for (const name of Object.keys(secrets ?? {})) {
    ;(secrets as Config)[name] = { $env: name.toUpperCase().replace(/\W/g, '_') }
  }
}

const exact = (_: unknown, value: unknown) =>
  value instanceof LongInteger ? BigInt(value.text) : value

/** `section` is the kind's key in the file, such as `queues`. */
export async function linesOf(section: string, name: string, resource: object): Promise<string> {
  const defaults = await defaultsOf(section)
  const fields = Object.entries(parse(stringify(configOf(resource))) as Config)
  const isSet = ([field, value]: [string, unknown]) =>
    !OMITTED.includes(field) &&
    !(field in defaults && stringify(defaults[field]) === stringify(value))
  let config = Object.fromEntries(fields.filter(isSet))
  if (section === 'subscriptions') config = shortSubscription({ ...config, topic: undefined })
  if (section === 'topics') config = shortTopic(config)
  if (section === 'queues') config = withoutUnused(config)
  nameSecrets((config.push as Config | undefined)?.headers)
  const oauth = (config.push as Config | undefined)?.oauth as Config | undefined
  if (oauth) oauth.client_secret = { $env: 'CLIENT_SECRET' }
  nameSecrets((config.remote as Config | undefined)?.credentials)
  const document = new Document({ [section]: { [name]: config } }, exact)
  visit(document, {
    // The file refuses an unquoted expression.
    Pair(_, { key, value }) {
      const isExpression = key instanceof Scalar && ['jq', 'expression'].includes(key.value)
      if (!isExpression || !(value instanceof Scalar) || typeof value.value !== 'string') return
      value.type = value.value.includes('\n') ? Scalar.BLOCK_LITERAL : Scalar.QUOTE_SINGLE
    },
  })
  return document.toString({ lineWidth: 0 })
}
