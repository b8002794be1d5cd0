// Reads changes, and describes their members.
import { call, indented, type Schemas } from '../../api/client'
import { Rehearsal, whenFree } from '../../rehearsal.svelte'
import { COMPILING } from '../plugin/catalog'
import { describe, type Routing } from '../routing/version'

export type Change = Schemas['RoutingChange']

/** Compares both sides of a change on retained events. That is costly, so it is never polled. */
export function impactOf(number: () => number | undefined) {
  return new Rehearsal<Schemas['ChangeImpact']>(
    () => number()?.toString(),
    async (show, signal) => {
      const options = { path: { change: number()! }, signal, patience: COMPILING }
      show(await whenFree(() => call('get', '/v1/changes/{change}/impact', options), signal))
    },
  )
}

/** One side of a member as text. */
export function describeRules(rules: unknown): string {
  const { filter, plugins = [], to, ...settings } = rules as Partial<Routing>
  const others = Object.entries(settings).map(([name, value]) => `# ${name}\n${indented(value)}`)
  return [describe({ filter, plugins, to }), ...others].join('\n')
}
