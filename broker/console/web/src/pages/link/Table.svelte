<script lang="ts">
  import { language, short } from '../../language.svelte'
  import { link } from '../../route.svelte'
  import { linkText } from '../../text/links'
  import { ends, type Link } from './links'
  import Status from './Status.svelte'

  let { items }: { items: Link[] } = $props()

  const text = $derived(linkText())
  const count = (value?: number | null) => (value == null ? '–' : short(value))
</script>

<table class="list">
  <thead>
    <tr>
      <th>{language.text.queues.name}</th>
      <th class="mid">{text.from} → {text.to}</th>
      <th>{text.state}</th>
      <th class="right mid">{text.lag}</th>
      <th class="right wide">{text.transferred}</th>
    </tr>
  </thead>
  <tbody>
    {#each items as one (one.name)}
      {const route = $derived(ends(one).join(' → '))}
      <tr>
        <td class="lead cut">
          <a class="row-link" href={link(['links', one.name])}>{one.name}</a>
          <span class="narrow small muted cut">{route}</span>
        </td>
        <td class="grow cut mid muted">{route}</td>
        <td><Status of={one} /></td>
        <td class="right number mid">{count(one.counters?.lag)}</td>
        <td class="right number wide">{count(one.counters?.transferred)}</td>
      </tr>
    {/each}
  </tbody>
</table>
