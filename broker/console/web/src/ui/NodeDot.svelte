<script lang="ts">
  // The state of a node, by shape as well as by colour.
  import type { Schemas } from '../api/client'
  import { nodeState } from '../findings'
  import { language } from '../language.svelte'

  let { cluster, node }: { cluster: Schemas['Cluster']; node: number } = $props()

  const text = $derived(language.text.cluster)
  const health = $derived(nodeState(cluster, node))
</script>

<i class={health} title={health === 'up' ? undefined : text[health]}></i>

<style>
  i {
    flex: none;
    width: 8px;
    height: 8px;
    border-radius: 50%;
  }

  .up {
    background: var(--good);
  }

  .silent {
    border-radius: 1px;
    background: var(--bad);
  }

  .sick {
    border: 2px solid var(--warn);
  }
</style>
