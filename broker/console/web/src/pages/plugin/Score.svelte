<script lang="ts">
  // How the version that is tried does beside the present one.
  import { call } from '../../api/client'
  import { language, percent, whole } from '../../language.svelte'
  import { live } from '../../live.svelte'
  import { routes, type Target } from '../../pipeline'

  let { target }: { target: Target } = $props()

  const text = $derived(language.text.plugins)
  const latest = live((signal) => {
    const { base, path } = routes(target)
    const latest = { ...path, deployment: 'latest' }
    return call('get', `${base}/deployments/{deployment}`, { path: latest, signal })
  })
  const score = $derived(latest.data?.score)
  const more = $derived(score?.fuel_p99.from ? score.fuel_p99.to / score.fuel_p99.from : undefined)
</script>

{#if score}
  <ul class="row wrap small">
    <li><b class="number">{whole(score.events)}</b> {text.compared}</li>
    <li class:warn={score.drifted}><b class="number">{whole(score.drifted)}</b> {text.drifted}</li>
    <li class:bad={score.failed.to > score.failed.from}>
      <b class="number">{whole(score.failed.to)}</b>
      {text.failed(whole(score.failed.from))}
    </li>
    {#if more}<li class="muted">{text.fuel(percent(more))}</li>{/if}
  </ul>
{/if}

<style>
  ul {
    gap: 4px 16px;
  }
</style>
