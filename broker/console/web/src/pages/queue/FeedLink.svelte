<script lang="ts">
  // One end of a feed, after its kind.
  import { link } from '../../route.svelte'
  import { topologyText } from '../../text/topology'
  import type { Feed } from './feed'

  let { feed, end }: { feed: Feed; end: 'queue' | 'topic' } = $props()
</script>

<span class="row">
  <span class="tag">{topologyText().feeds[feed.kind]}</span>
  <a class="link cut" href={link([`${end}s`, feed[end]])}>{feed[end]}</a>
</span>
