<script lang="ts">
  // The recent attempts of a push queue: requests to its endpoint, or publishes of a relay.
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language, time, whole } from '../../language.svelte'
  import { live, OFTEN } from '../../live.svelte'
  import { incidents } from '../../text/incidents'
  import { told } from '../../told.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import State from '../../ui/State.svelte'

  let { queue, isRelay }: { queue: string; isRelay: boolean } = $props()

  const ROWS = 4

  const text = $derived(incidents().attempts)
  const shown = live(
    (signal) => call('get', '/v1/queues/{queue}/attempts', { path: { queue }, signal }),
    2 * OFTEN,
  )
  const deed = new Deed()
  let isWhole = $state(false)

  const retryNow = () =>
    deed.run(async () => {
      const { retried } = await call('post', '/v1/queues/{queue}/retry', { path: { queue } })
      told.say(text.retried(retried))
    })
</script>

<section class="panel" aria-label={text.title}>
  <header class="row spread wrap">
    <h2>{text.title}</h2>
    <div class="row wrap">
      {#if shown.data?.failing_since}
        <span class="tag bad">{text.failingSince(time(shown.data.failing_since))}</span>
      {/if}
      {#if shown.data?.items.some((attempt) => !attempt.ok)}
        <button class="button small" disabled={deed.isBusy} onclick={retryNow}>
          {text.retryNow}
        </button>
      {/if}
    </div>
  </header>
  {#if deed.problem}<Refusal problem={deed.problem} />{/if}
  {#if shown.problem?.status === 403}
    <p class="small muted">{text.forbidden}</p>
  {:else}
    <State of={shown}>
      {#snippet children({ items, missing_nodes })}
        <!-- The last failure stays visible among newer successes. -->
        {const failure = $derived(items.find((one) => !one.ok))}
        {const rows = $derived(items.filter((one, at) => isWhole || at < ROWS || one === failure))}
        {#if missing_nodes.length > 0}<p class="small warn">{text.missing(missing_nodes)}</p>{/if}
        {#if items.length === 0}
          <p class="small muted">{text.none}</p>
        {:else}
          <table class="list">
            <thead>
              <tr>
                <th>{text.time}</th>
                <th>{text.result}</th>
                <th class="wide">{text.event}</th>
                <th class="right mid">{language.text.queues.sequence}</th>
                <th class="right mid">{text.attempt}</th>
                <th class="right">{text.duration}</th>
              </tr>
            </thead>
            <tbody>
              {#each rows as one, at (at)}
                <tr>
                  <td class="number muted">{time(one.at)}</td>
                  <td class="grow">
                    <div class="result">
                      <span class={one.ok ? 'good' : 'bad'}>
                        {#if isRelay && one.ok}{text.published}
                        {:else}{one.status ? `HTTP ${one.status}` : one.error}{/if}
                      </span>
                      {#if one.response}<code class="muted">{one.response}</code>{/if}
                    </div>
                  </td>
                  <td class="wide cut mono muted id" title={one.event_id}>{one.event_id ?? '–'}</td>
                  <td class="right mid muted">{one.sequence ?? '–'}</td>
                  <td class="right mid muted">{one.attempt ?? '–'}</td>
                  <td class="right">{whole(one.duration_ms)} ms</td>
                </tr>
              {/each}
            </tbody>
          </table>
        {/if}
        {#if rows.length < items.length}
          <p>
            <button class="link small" onclick={() => (isWhole = true)}>
              {language.text.overview.more(items.length - rows.length)}
            </button>
          </p>
        {/if}
      {/snippet}
    </State>
  {/if}
</section>

<style>
  section {
    margin-bottom: 12px;
  }

  header {
    padding: 12px 16px 4px;
  }

  p {
    padding: 0 16px 12px;
  }

  .id {
    max-width: 200px;
  }

  .result {
    display: flex;
    flex-wrap: wrap;
    gap: 0 12px;
    padding-block: 6px;
    white-space: normal;
    overflow-wrap: anywhere;
  }
</style>
