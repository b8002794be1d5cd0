<script lang="ts">
  // The queues that feed a topic, if there are any.
  import type { Queue } from '../../figures'
  import { topologyText } from '../../text/topology'
  import { feedsInto } from '../queue/feed'
  import FeedLink from '../queue/FeedLink.svelte'

  let { topic, queues }: { topic: string; queues: Queue[] } = $props()

  const feeds = $derived(feedsInto(topic, queues))
</script>

{#if feeds.length > 0}
  <p class="row wrap">
    <span class="small muted">{topologyText().fedBy}</span>
    {#each feeds as feed (feed.queue)}<FeedLink {feed} end="queue" />{/each}
  </p>
{/if}

<style>
  p {
    gap: 6px 16px;
    padding: 0 16px 12px;
  }
</style>
