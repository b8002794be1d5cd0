<script lang="ts">
  // What a plugin can do, in words: it has no other way to reach anything.
  import type { Schemas } from '../../api/client'
  import { pluginText } from '../../text/plugins'
  import Icon from '../../ui/Icon.svelte'

  let { component }: { component: Schemas['Component'] } = $props()

  const text = $derived(pluginText())
  /** Interfaces of the broker have a line of their own; what else is imported is named. */
  const known = ['log', 'types', 'clock']
  const others = $derived(
    component.imports.filter(
      (one) => !known.some((name) => one.startsWith(`millrace:plugin/${name}`)),
    ),
  )
</script>

<p>{component.description}</p>
<ul>
  <li><Icon name="check" size={14} />{text.worlds[component.world]}</li>
  {#if component.destinations.length > 0}
    <li>
      <Icon name="check" size={14} />
      <span>
        {text.sendsTo}
        {#each component.destinations as one (one.name)}
          <span class="tag" title={one.summary}>{one.name}</span>{' '}
        {/each}
      </span>
    </li>
  {/if}
  {#each others as one (one)}
    <li><Icon name="check" size={14} /><code>{one}</code></li>
  {/each}
  <li class="muted"><Icon name="close" size={14} />{text.reachesNothing}</li>
</ul>

<style>
  ul {
    display: grid;
    gap: 6px;
  }

  li {
    display: flex;
    gap: 10px;
    align-items: center;
  }
</style>
