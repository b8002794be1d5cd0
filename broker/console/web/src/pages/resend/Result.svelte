<script lang="ts">
  // What a resend would send and leave, or has so far.
  import { time, whole } from '../../language.svelte'
  import { historyText } from '../../text/history'
  import Unknowns from '../../ui/Unknowns.svelte'
  import type { Sums } from './steps'

  let { sums, phase }: { sums: Sums; phase: 'dry' | 'unfinished' | 'done' } = $props()

  const text = $derived(historyText().resend)
  const lines = $derived(Object.entries(text.counts) as [keyof typeof text.counts, string][])
</script>

<div>
  <p role="status">
    <strong>
      {sums.selected || sums.next ? text[phase](sums.sent, sums.selected) : text.none}
    </strong>
  </p>
  {#each lines as [name, label] (name)}
    {#if sums[name]}<p class="small">{label}: <b class="number">{whole(sums[name])}</b></p>{/if}
  {/each}
  <Unknowns unknown={sums.unknown} title={text.left} />
  {#each sums.gaps as { topic, retained_since, missing }, index (index)}
    <p class="small warn">{text.gap(missing, topic, retained_since && time(retained_since))}</p>
  {/each}
  {#if sums.history_since}
    <p class="small warn">{text.acksMissing(time(sums.history_since))}</p>
  {/if}
</div>

<style>
  div {
    display: grid;
    gap: 6px;
    overflow-wrap: anywhere;
  }
</style>
