<script lang="ts">
  // An event whole: its attributes, and its data.
  import { indented, type RawJson, type Schemas } from '../api/client'
  import { composeText } from '../text/compose'
  import Copy from './Copy.svelte'
  import Facts from './Facts.svelte'
  import Json from './Json.svelte'

  let { event }: { event: Schemas['CloudEvent'] } = $props()

  const text = $derived(composeText())
  const attributes = $derived(
    Object.entries(event).filter(
      ([name]) => !['data', 'data_base64', 'specversion'].includes(name),
    ),
  )
  const json = $derived(event.data as RawJson | undefined)
  const data = $derived(json?.string ?? json ?? event.data_base64)
</script>

{#if data !== undefined}
  <section>
    <div class="row spread">
      <h3>{event.data === undefined ? text.base64 : text.data}</h3>
      <Copy text={indented(event)} label={text.copyEvent} />
    </div>
    <div class="data">
      {#if typeof data === 'string'}<pre>{data}</pre>{:else}<Json value={data} />{/if}
    </div>
  </section>
{/if}
<section>
  <h3>{text.attributesTitle}</h3>
  <Facts facts={attributes.map(([name, value]) => [name, String(value)])} />
</section>

<style>
  section {
    display: grid;
    gap: 8px;
  }

  .data {
    max-height: 420px;
    padding: 12px 14px;
    overflow: auto;
    background: var(--ground);
    border: 1px solid var(--line);
    border-radius: 8px;
  }

  pre {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
