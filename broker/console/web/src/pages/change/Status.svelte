<script lang="ts">
  import type { Schemas } from '../../api/client'
  import { language } from '../../language.svelte'

  let { change }: { change: Schemas['RoutingChange'] } = $props()

  const TONES = { running: 'accent', promoted: '', rolled_back: 'warn' }

  const text = $derived(language.text.overview.change)
</script>

<span class="tag {TONES[change.state]}">
  {#if change.state === 'running'}{text.running(change.share_percent)}
  {:else}{text[change.state]}{change.open ? text.backlog : ''}{/if}
</span>
