<script lang="ts">
  // The number of a subscription's version, and of the one on trial. Each tag costs a request, so
  // it loads once it is in view.
  import { untrack } from 'svelte'

  import { call } from '../../api/client'
  import type { Subscription } from '../../figures'
  import { live, ONCE } from '../../live.svelte'
  import { ofSubscription, routes } from '../../pipeline'
  import { routingText } from '../../text/routing'

  let { subscription }: { subscription: Subscription } = $props()

  const text = $derived(routingText())
  let wasSeen = $state(false)
  const revision = $derived(wasSeen && subscription.version)
  const versions = live(async (signal) => {
    if (!revision) return []
    const { base, path } = untrack(() => routes(ofSubscription(subscription)))
    // A user may list subscriptions without the right to read their versions.
    const page = await call('get', `${base}/versions`, { path, signal }).catch(() => undefined)
    return page?.items ?? []
  }, ONCE)

  const inForce = $derived(versions.data?.find(({ state }) => state === 'in_force'))
  const tried = $derived(versions.data?.find(({ state }) => state === 'on_trial'))

  function watch(element: Element) {
    const observer = new IntersectionObserver((entries) => {
      wasSeen ||= entries.some((entry) => entry.isIntersecting)
    })
    observer.observe(element)
    return () => observer.disconnect()
  }
</script>

<span class="number" {@attach watch}>
  {#if subscription.canary}
    <span class="tag accent" title={text.trial.title(tried?.number)}>
      {inForce && tried ? `v${inForce.number} → v${tried.number}` : text.versions.states.on_trial} · {subscription
        .canary.share_percent} %
    </span>
  {:else if subscription.dormant}
    <span class="tag">
      {subscription.change?.state === 'running' ? text.versions.states.on_trial : text.dormant}
    </span>
  {:else if inForce}
    <span class="tag" title={text.version(inForce.number)}>v{inForce.number}</span>
  {/if}
</span>
