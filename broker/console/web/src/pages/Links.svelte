<script lang="ts">
  import { language } from '../language.svelte'
  import { live } from '../live.svelte'
  import { linkText } from '../text/links'
  import ResourceList from '../ui/ResourceList.svelte'
  import Edit from './link/Edit.svelte'
  import { listLinks } from './link/links'
  import Table from './link/Table.svelte'

  const text = $derived(linkText())
  const all = live(listLinks)
</script>

<ResourceList
  of={all}
  heading={language.text.nav.links}
  create={text.create}
  empty={{ title: text.none, why: text.noneWhy }}
>
  {#snippet children(items)}<Table {items} />{/snippet}
  {#snippet editor(_, onclose)}<Edit {onclose} />{/snippet}
</ResourceList>
