<script lang="ts">
  // What an event meets at a topic before it is stored.
  import type { Topic } from '../../figures'
  import { routingText } from '../../text/routing'
  import Icon from '../../ui/Icon.svelte'

  /** A part of the diagram has space for icons alone. */
  let { topic, hasNames = false }: { topic?: Topic; hasNames?: boolean } = $props()

  const ICONS = { webhook: 'webhook', schema: 'schema', admission: 'plugins' } as const

  const marks = $derived(
    (['webhook', 'schema', 'admission'] as const).filter(
      (mark) => topic?.[mark] || (mark === 'admission' && topic?.admission_canary),
    ),
  )
</script>

{#each marks as mark (mark)}
  {const name = $derived(routingText().marks[mark])}
  <span class={['tag', { bare: !hasNames }]} title={name}>
    <Icon name={ICONS[mark]} size={12} /><span class={{ hidden: !hasNames }}>{name}</span>
  </span>
{/each}

<style>
  .tag {
    position: relative;
    display: inline-flex;
    align-items: center;
    gap: 4px;
  }

  .bare {
    height: 18px;
    padding: 0 4px;
  }
</style>
