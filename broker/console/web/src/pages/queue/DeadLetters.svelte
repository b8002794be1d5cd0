<script lang="ts">
  // Dead letters by source and reason, with the most frequent details of each.
  import { language, whole } from '../../language.svelte'
  import type { Conditions } from '../../search/query.svelte'
  import { scanning } from '../../search/scan.svelte'
  import ScanStatus from '../../search/ScanStatus.svelte'
  import { incidents } from '../../text/incidents'
  import { causeText, LetterCount, type Action, type LetterCause } from './letters.svelte'

  interface Props {
    queue: string
    conditions?: Conditions
    onshow: (cause: LetterCause) => void
    onrepair: (action: Action, cause: LetterCause) => void
  }

  let { queue, conditions, onshow, onrepair }: Props = $props()

  const [ROWS_FIRST, ROWS_MORE] = [5, 50]

  const text = $derived(incidents().letters)
  const counting = scanning(() => new LetterCount(queue, conditions))
  const count = $derived(counting.current)
  // The list of messages already reports an invalid search or a missing permission.
  const isRefused = $derived([400, 403].includes(count.problem?.status ?? 0))
  let rows = $state(ROWS_FIRST)
  const isCut = $derived(
    count.groups.length > rows || count.groups.some((one) => one.details.size > rows),
  )

  const frequent = (details: Map<string, number>) =>
    [...details].sort((a, b) => b[1] - a[1]).slice(0, rows)
</script>

{#snippet row(cause: LetterCause, letters: number, label: string, isDetail = false)}
  <li class={['row wrap', { detail: isDetail }]}>
    <span class="number count">{whole(letters)}</span>
    <button class="label" title={text.show} onclick={() => onshow(cause)}>{label}</button>
    <span class="row actions" role="group" aria-label={label}>
      <button class="button small" onclick={() => onrepair('redrive', cause)}>
        {language.text.queues.redrive}
      </button>
      <button class="button small danger" onclick={() => onrepair('purge', cause)}>
        {language.text.actions.remove}
      </button>
    </span>
  </li>
{/snippet}

{#if !isRefused && (count.total > 0 || count.state !== 'done')}
  <section class="panel" aria-label={text.title}>
    <header class="row spread wrap">
      <h2>{text.title}</h2>
      <ScanStatus scan={count} summary={text.count(count.total)} />
    </header>
    <ul>
      {#each count.groups.slice(0, rows) as { cause, count: letters, details } (cause)}
        {#if details.size === 1}
          {const only = $derived({ ...cause, detail: [...details.keys()][0] })}
          {@render row(only, letters, causeText(only))}
        {:else}
          {@render row(cause, letters, causeText(cause))}
          {#each frequent(details) as [detail, part] (detail)}
            {@render row({ ...cause, detail }, part, detail || text.noDetail, true)}
          {/each}
        {/if}
      {/each}
      {#if isCut}
        <li><button class="link small" onclick={() => (rows += ROWS_MORE)}>{text.more}</button></li>
      {/if}
    </ul>
  </section>
{/if}

<style>
  section {
    margin-bottom: 16px;
  }

  header {
    padding: 10px 16px;
  }

  li {
    gap: 4px 14px;
    padding: 6px 16px;
    border-top: 1px solid var(--line);
    font-size: 13px;
    font-weight: 600;
  }

  .detail {
    font-weight: 400;
  }

  .count {
    min-width: 48px;
    text-align: right;
  }

  .label {
    flex: 1 1 180px;
    text-align: left;
    overflow-wrap: anywhere;
  }

  .label:hover {
    color: var(--accent);
    text-decoration: underline;
  }

  .detail .label {
    padding-left: 12px;
    border-left: 2px solid var(--line);
  }

  .actions {
    margin-left: auto;
  }
</style>
