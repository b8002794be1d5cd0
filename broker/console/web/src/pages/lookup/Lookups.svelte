<script lang="ts">
  // All lookups, or the one that the address names. Only that one comes with all its users.
  import { call, type Schemas } from '../../api/client'
  import { live, SELDOM } from '../../live.svelte'
  import { lookupLink } from '../../route.svelte'
  import { lookupsText } from '../../text/lookups'
  import State from '../../ui/State.svelte'
  import Lookup from './Lookup.svelte'

  let { name }: { name: string | null } = $props()

  const text = $derived(lookupsText())
  const shown = live(load, SELDOM)

  async function load(signal: AbortSignal): Promise<Schemas['Lookup'][]> {
    if (name) {
      return [await call('get', '/v1/lookups/{lookup}', { path: { lookup: name }, signal })]
    }

    const lookups: Schemas['Lookup'][] = []
    let after: string | undefined
    do {
      const page = await call('get', '/v1/lookups', { query: { after }, signal })
      lookups.push(...page.items)
      after = page.next ?? undefined
    } while (after)
    return lookups
  }
</script>

{#if name}<p class="small"><a href={lookupLink()}>{text.all}</a></p>{/if}
<State of={shown} height={200}>
  {#snippet children(lookups)}
    {#each lookups as lookup (lookup.name)}
      <Lookup {lookup} isAlone={!!name} />
    {:else}
      <div class="panel none">
        <h2>{text.none}</h2>
        <p class="muted">{text.noneWhy}</p>
        <code>millrace lookup push customers customers.csv --key id</code>
      </div>
    {/each}
  {/snippet}
</State>

<style>
  .small {
    margin-bottom: 12px;
  }

  .none {
    display: grid;
    justify-items: center;
    gap: 8px;
    padding: 56px 20px;
    text-align: center;
  }
</style>
