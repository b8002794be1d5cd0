<script lang="ts">
  // The page for a change of a subscription's routing, or of a topic's admission.
  import { untrack } from 'svelte'

  import { call } from '../api/client'
  import { live, ONCE } from '../live.svelte'
  import { ofAdmission, ofSubscription, routes, type Target } from '../pipeline'
  import { router } from '../route.svelte'
  import { routingText } from '../text/routing'
  import State from '../ui/State.svelte'
  import Title from '../ui/Title.svelte'
  import { isAdmission, pageOf, running, type Routing } from './routing/version'
  import Workbench from './routing/Workbench.svelte'

  let { name: topic, more: name }: { name: string; more: string } = $props()

  const text = $derived(routingText().change)
  const { version, plugin } = untrack(() => Object.fromEntries(router.now.query))

  async function load(signal: AbortSignal): Promise<Target> {
    const path = { topic, subscription: name }
    if (isAdmission(name))
      return ofAdmission(await call('get', '/v1/topics/{topic}', { path, signal }))
    const route = '/v1/topics/{topic}/subscriptions/{subscription}'
    return ofSubscription({ ...(await call('get', route, { path, signal })), topic })
  }

  /** The version that the form starts with, if the address names one. */
  async function loadStart(signal: AbortSignal): Promise<Routing | null> {
    if (!version && !plugin) return null
    const target = await load(signal)
    const [current, { base, path }] = [running(target), routes(target)]
    if (version) {
      const { items } = await call('get', `${base}/versions`, { path, signal })
      const { filter, plugins, to } = items.find((one) => String(one.number) === version) ?? current
      return { filter, plugins, to, unmatched: current.unmatched }
    }
    const [name, number = ''] = plugin!.split('@')
    const plugins = current.plugins.map((one) =>
      one.name === name ? { ...one, version: number } : one,
    )
    return { ...current, plugins }
  }

  const shown = live(load)
  const start = live(loadStart, ONCE)
</script>

<State of={shown} height={500}>
  {#snippet children(target)}
    <Title section="topics" parent={topic} name={text.title(target.subscription?.name)}>
      <a class="button" href={pageOf(target)}>{text.back}</a>
    </Title>
    <State of={start} height={440}>
      {#snippet children(routing)}<Workbench {target} start={routing ?? undefined} />{/snippet}
    </State>
  {/snippet}
</State>
