<script lang="ts">
  // What a comparison, redo or explanation could not find out.
  import type { Schemas } from '../api/client'
  import { whole } from '../language.svelte'
  import { changesText } from '../text/changes'

  let { unknown = [] }: { unknown?: Schemas['Unknowns'] } = $props()

  const text = $derived(changesText().unknown)
</script>

{#if unknown.length > 0}
  <ul class="small" aria-label={text.title}>
    {#each unknown as { reason, count, detail } (reason)}
      <li>
        <span class="tag warn">{text.title}</span>
        {text.reasons[reason] ?? detail}: <b class="number">{whole(count)}</b>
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
