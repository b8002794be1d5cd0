<script lang="ts">
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { SHOWN_MAX } from '../../figures'
  import { language, time } from '../../language.svelte'
  import { alarmsText } from '../../text/alarms'
  import { attention, live, SELDOM } from '../../live.svelte'
  import ResourceList from '../../ui/ResourceList.svelte'
  import EditSilence from './EditSilence.svelte'

  const text = $derived(alarmsText())
  const query = { limit: SHOWN_MAX }
  const shown = live((signal) => call('get', '/v1/silences', { query, signal }), SELDOM)
  const all = (pattern = '*') => (pattern === '*' ? language.text.actions.all : pattern)
  const deed = new Deed()

  const end = (silence: string) =>
    deed.run(() => call('delete', '/v1/silences/{silence}', { path: { silence } }))
</script>

<ResourceList
  of={shown}
  about={text.silencesWhat}
  create={text.newSilence}
  empty={{ title: text.noSilences }}
  {deed}
>
  {#snippet children(items)}
    <table class="list">
      <thead>
        <tr>
          <th>{text.object}</th>
          <th class="mid">{text.alarm}</th>
          <th class="mid">{text.reason}</th>
          <th class="right">{text.ends}</th>
          <th><span class="hidden">{text.end}</span></th>
        </tr>
      </thead>
      <tbody>
        {#each items as one (one.name)}
          <tr class={{ off: Date.parse(one.to) < attention.now }}>
            <td class="lead cut" title={one.name}>
              {all(one.object)}
              <span class="narrow small muted cut">{all(one.alarm)} {one.reason}</span>
            </td>
            <td class="mid">{all(one.alarm)}</td>
            <td class="grow cut mid muted">{one.reason}</td>
            <td class="right number">{time(one.to)}</td>
            <td class="right">
              <button class="button small" onclick={() => end(one.name)}>{text.end}</button>
            </td>
          </tr>
        {/each}
      </tbody>
    </table>
  {/snippet}
  {#snippet editor(_, onclose)}<EditSilence {onclose} />{/snippet}
</ResourceList>

<style>
  .off {
    color: var(--muted);
  }
</style>
