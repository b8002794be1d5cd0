<script lang="ts">
  // A search form above its results, which are disabled while the inputs differ from the search.
  import type { Snippet } from 'svelte'

  import { isScope } from '../filter'
  import { duration } from '../language.svelte'
  import { session } from '../session.svelte'
  import { incidents } from '../text/incidents'
  import Field from '../ui/Field.svelte'
  import FilterInput from '../ui/FilterInput.svelte'
  import { SEARCH_WAYS, type Query } from './query.svelte'

  interface Props {
    query: Query
    isForbidden: boolean
    /** Whether the results are the newest events, so that a time range makes no sense. */
    isLive?: boolean
    onsearch: () => void
    children: Snippet
  }

  let { query, isForbidden, isLive = false, onsearch, children }: Props = $props()

  /** Browsers otherwise accept years of six digits. */
  const LATEST = '9999-01-01T00:00'

  const PRESETS = [900, 3_600, 86_400]

  const text = $derived(incidents().search)

  function preset(select: HTMLSelectElement) {
    query.submitRecent(Number(select.value))
    select.value = ''
    onsearch()
  }

  function submit(event: SubmitEvent) {
    event.preventDefault()
    if (!query.isEdited) session.changes += 1
    query.submit()
    onsearch()
  }
</script>

{#if !isForbidden}
  <form role="search" onsubmit={submit}>
    <div class={['filter', { policy: isScope(query.way) }]}>
      <FilterInput ways={SEARCH_WAYS} bind:way={query.way} bind:value={query.value} />
    </div>
    {#if !isLive}
      <div class="times">
        <Field label={text.from}>
          <input type="datetime-local" step="1" max={LATEST} bind:value={query.from} />
        </Field>
        <Field label={text.to}>
          <input
            type="datetime-local"
            step="1"
            min={query.from}
            max={LATEST}
            bind:value={query.to}
          />
        </Field>
      </div>
    {/if}
    <div class="row buttons">
      {#if !isLive}
        <select aria-label={text.recent} onchange={(event) => preset(event.currentTarget)}>
          <option value="">{text.recent}</option>
          {#each PRESETS as seconds (seconds)}<option value={seconds}>
              {duration(seconds)}
            </option>{/each}
        </select>
      {/if}
      <button class={['button', { main: query.isEdited }]} disabled={!query.isValid}>
        {text.search}
      </button>
      <button
        type="button"
        class="button"
        disabled={!query.isEdited && !query.conditions}
        onclick={() => query.clear()}
      >
        {text.clear}
      </button>
    </div>
  </form>
{/if}
{#if query.isEdited}<p class="small warn" role="status">{text.edited}</p>{/if}
<div inert={query.isEdited}>{@render children()}</div>

<style>
  form,
  .times {
    display: flex;
    flex-wrap: wrap;
    align-items: start;
    gap: 8px;
  }

  form,
  p {
    margin-bottom: 12px;
  }

  .filter {
    display: grid;
    flex: 100 1 340px;
    grid-template-columns: 140px minmax(0, 1fr);
    gap: 8px;
  }

  .policy {
    flex-basis: 100%;
  }

  .times,
  .times > :global(*) {
    flex: 1 1 auto;
  }

  form :global(:is(input, select)) {
    height: 32px;
  }

  .buttons select {
    width: auto;
  }

  [inert] {
    opacity: 0.35;
  }

  @media (min-width: 701px) {
    .buttons {
      margin-top: 23px;
    }
  }
</style>
