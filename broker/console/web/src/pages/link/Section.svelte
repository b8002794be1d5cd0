<script lang="ts">
  // Related links on another page, if there are any.
  import { language } from '../../language.svelte'
  import type { Link } from './links'
  import Table from './Table.svelte'

  let { items }: { items: Link[] } = $props()
</script>

{#if items.length > 0}
  <h2>{language.text.nav.links}</h2>
  <div class="panel"><Table {items} /></div>
{/if}

<style>
  h2 {
    margin: 20px 0 12px;
  }

  .panel {
    overflow: hidden;
  }
</style>
