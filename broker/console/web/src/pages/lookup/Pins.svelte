<script lang="ts">
  // The lookup versions that stages pin, each with a link to its lookup.
  import { lookupLink } from '../../route.svelte'
  import { lookupsText } from '../../text/lookups'

  /** Each pin is `NAME@VERSION`. */
  let { pins = [] }: { pins?: string[] } = $props()
</script>

{#if pins.length > 0}
  <div class="row wrap small">
    <span class="muted">{lookupsText().title}</span>
    {#each pins as pin (pin)}
      <a class="tag accent cut" title={pin} href={lookupLink(pin)}>{pin}</a>
    {/each}
  </div>
{/if}
