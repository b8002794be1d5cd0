<script lang="ts">
  // Warns that a redo would correct events with other lookup versions than they met.
  import type { Schemas } from '../../api/client'
  import { lookupsText } from '../../text/lookups'

  let { changes = [] }: { changes?: Schemas['ChangeRedoStep']['lookup_changes'] } = $props()

  const text = $derived(lookupsText())
  // Several steps of a redo can report the same change.
  const lines = $derived(
    new Set(changes.map(({ lookup, from, to }) => `${lookup}: ${from} → ${to}`)),
  )
</script>

{#if lines.size > 0}
  <div class="warn small">
    <p>{text.changes}</p>
    {#each lines as line (line)}<p class="mono cut" title={line}>{line}</p>{/each}
  </div>
{/if}
