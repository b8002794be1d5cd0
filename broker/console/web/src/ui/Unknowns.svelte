<script lang="ts">
  // What a comparison, redo or explanation could not find out.
  import type { Schemas } from '../api/client'
  import { whole } from '../language.svelte'
  import { changesText } from '../text/changes'

  interface Props {
    unknown?: Schemas['Unknowns']
    /** These replace the usual texts. */
    title?: string
    reasons?: Partial<Record<Schemas['UnknownReason'], string>>
  }

  let { unknown = [], title, reasons }: Props = $props()

  const text = $derived(changesText().unknown)
</script>

{#if unknown.length > 0}
  <ul class="small" aria-label={title ?? text.title}>
    {#each unknown as { reason, count, detail } (reason)}
      <li>
        <span class="tag warn">{title ?? text.title}</span>
        {reasons?.[reason] ?? text.reasons[reason] ?? detail}: <b class="number">{whole(count)}</b>
      </li>
    {/each}
  </ul>
{/if}

<style>
  ul {
    display: grid;
    gap: 4px;
  }
</style>
