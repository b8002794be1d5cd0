<script lang="ts">
  // The messages that a path gains and loses in a change.
  import type { Schemas } from '../../api/client'
  import { short } from '../../language.svelte'
  import { changesText } from '../../text/changes'

  let { shift }: { shift: Schemas['PathImpact'] } = $props()
</script>

<b class="number" role="img" aria-label={changesText().topology.path(shift)}>
  {#if shift.gained}<span class="good">+{short(shift.gained)}</span>{/if}
  {#if shift.lost}<span class="bad">−{short(shift.lost)}</span>{/if}
</b>
