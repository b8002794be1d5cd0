<script lang="ts">
  // The key and the columns of a table, with its first row. It needs the right `lookup:use`.
  import { call } from '../../api/client'
  import { live, SELDOM } from '../../live.svelte'
  import { lookupsText } from '../../text/lookups'
  import State from '../../ui/State.svelte'

  let { lookup, version }: { lookup: string; version: string } = $props()

  const text = $derived(lookupsText())
  const shape = live((signal) => {
    const path = { lookup, version }
    return call('get', '/v1/lookups/{lookup}/versions/{version}/shape', { path, signal })
  }, 60 * SELDOM)
</script>

<State of={shape} height={60}>
  {#snippet children({ key, key_order, columns, first_key, first_value })}
    <div>{text.key(key ?? '', key_order === 'numbers')}</div>
    <div class="row wrap">
      {#each columns as { name, types } (name)}
        <span class="tag">{name || text.value}: {types.join(' | ') || 'null'}</span>
      {/each}
    </div>
    <div>{text.firstRow} <code>{JSON.stringify(first_key)}: {first_value.slice(0, 400)}</code></div>
  {/snippet}
</State>
