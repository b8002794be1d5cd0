<script lang="ts">
  import type { Schemas } from '../../api/client'
  import { language } from '../../language.svelte'
  import { link } from '../../route.svelte'
  import NodeDot from '../../ui/NodeDot.svelte'

  let { cluster }: { cluster: Schemas['Cluster'] } = $props()
</script>

<section class="panel">
  <h2>{language.text.nav.cluster}</h2>
  <a class="row wrap" href={link(['cluster'])}>
    {#each cluster.nodes as { node } (node)}
      <span class="row small">
        <NodeDot {cluster} {node} />{language.text.cluster.node(node)}
      </span>
    {/each}
  </a>
</section>

<style>
  section {
    display: flex;
    align-items: center;
    justify-content: space-between;
    padding: 14px 18px;
  }

  a {
    gap: 4px 16px;
  }
</style>
