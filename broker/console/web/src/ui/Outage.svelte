<script lang="ts">
  // The banner for a cluster that has lost its majority.
  import type { Schemas } from '../api/client'
  import { leaderless, nodeState } from '../findings'
  import { language } from '../language.svelte'
  import Icon from './Icon.svelte'

  let { cluster }: { cluster: Schemas['Cluster'] } = $props()

  const text = $derived(language.text.overview)
  const groups = $derived(leaderless(cluster))
  const missing = $derived(
    cluster.nodes.filter(({ node }) => nodeState(cluster, node) === 'silent'),
  )
</script>

{#if groups.length > 0}
  <div class="outage" role="alert">
    <h2 class="row bad"><Icon name="alert" />{text.outage(groups)}</h2>
    <p>{text.outageWhy}</p>
    <ul>
      {#each missing as { node, address } (node)}
        <li><strong>{text.silentNode(node)}</strong> <code>{address ?? ''}</code></li>
      {/each}
    </ul>
    <a class="button small" href="../docs/recovery#lost-majority">{text.runbook}</a>
  </div>
{/if}

<style>
  .outage {
    display: grid;
    justify-items: start;
    gap: 8px;
    padding: 16px 18px;
    margin-bottom: var(--gap);
    border: 1px solid var(--bad);
    border-radius: 10px;
    background: var(--bad-tint);
    overflow-wrap: anywhere;
  }

  strong {
    font-weight: 600;
  }
</style>
