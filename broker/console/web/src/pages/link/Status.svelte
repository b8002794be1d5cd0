<script lang="ts">
  // A link's worst problem, or else its state.
  import { linkText } from '../../text/links'
  import { linkTrouble, type Link } from './links'

  let { of }: { of: Link } = $props()

  const text = $derived(linkText())
  const trouble = $derived(linkTrouble(of))
</script>

<span class="tag {trouble?.severity ?? ''}" title={trouble?.why}>
  {trouble?.title ?? (of.counters ? text.states[of.counters.state] : text.unknown)}
</span>
