<script lang="ts" module>
  import type { Schemas } from '../../api/client'
  import type { Sums } from './steps'

  /** A plugin redo has only some of the counts. */
  export interface Counts extends Partial<Omit<Sums, 'queues'>> {
    changed: number
    events: number
    queues: Partial<Schemas['RedoneQueue']>[]
    passed_over?: number
  }
</script>

<script lang="ts">
  // What a redo would do, or has done so far.
  import { whole } from '../../language.svelte'
  import { redoText } from '../../text/redo'
  import Unknowns from '../../ui/Unknowns.svelte'
  import PinChanges from '../lookup/PinChanges.svelte'
  import Queues from './Queues.svelte'

  let { counts, phase }: { counts: Counts; phase: 'dry' | 'unfinished' | 'done' } = $props()

  const text = $derived(redoText())
  const lines = $derived(Object.entries(text.counts) as [keyof typeof text.counts, string][])
  const retracted = $derived(counts.queues.reduce((sum, row) => sum + (row.retracted ?? 0), 0))
</script>

<p role="status">
  <strong>{text.changed[phase](counts.changed, counts.events)}</strong>
  {#if phase === 'dry'}{text.deletes(retracted)}{/if}
</p>
<PinChanges changes={counts.lookup_changes} />
<Queues rows={counts.queues} />
{#if phase === 'dry' && counts.queues.length > 0}<p class="small muted">{text.legend}</p>{/if}
{#each lines as [name, label] (name)}
  {#if counts[name]}
    <p class="small">{label}: <b class="number">{whole(counts[name])}</b></p>
  {/if}
{/each}
<Unknowns unknown={counts.unknown} title={text.left} reasons={text.reasons} />
{#if counts.obstacle}<p class="warn small">{counts.obstacle}</p>{/if}
