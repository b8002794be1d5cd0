<script lang="ts">
  import { call, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { SHOWN_MAX } from '../../figures'
  import { language } from '../../language.svelte'
  import { alarmsText } from '../../text/alarms'
  import { live, SELDOM } from '../../live.svelte'
  import { router } from '../../route.svelte'
  import ResourceList from '../../ui/ResourceList.svelte'
  import Edit from './Edit.svelte'
  import { amount, called } from './words'

  type Alarm = Schemas['Alarm']

  const text = $derived(alarmsText())
  const query = { limit: SHOWN_MAX }
  const all = live((signal) => call('get', '/v1/alarms', { query, signal }), SELDOM)
  const deed = new Deed()
  const notifiers = live((signal) => call('get', '/v1/notifiers', { query, signal }), SELDOM)

  /** The notifiers that an alarm lists, and for an unedited built-in one, those that get all. */
  function notified(alarm: Alarm) {
    const general = notifiers.data?.items.filter((one) => one.built_in_alarms && !alarm.version)
    const names = [...(alarm.notify ?? []), ...(general ?? []).map((one) => one.name)]
    return [...new Set(names)].join(', ')
  }

  const rule = (one: Alarm) =>
    `${one.metric} ${one.comparison ?? '>'} ${amount(one.metric, one.threshold)}`

  function toggle(one: Alarm) {
    const body = { enabled: one.enabled === false }
    const path = { alarm: one.name }
    void deed.run(() => call('put', '/v1/alarms/{alarm}', { path, before: one, body }))
  }
</script>

<ResourceList of={all} about={text.rulesWhat} create={text.create} parameter="alarm" {deed}>
  {#snippet children(items)}
    <table class="list">
      <thead>
        <tr>
          <th>{language.text.queues.name}</th>
          <th class="mid">{text.rule}</th>
          <th class="mid">{text.tells}</th>
          <th>{text.on}</th>
        </tr>
      </thead>
      <tbody>
        {#each items as one (one.name)}
          <tr class={{ off: one.enabled === false }}>
            <td class="lead cut">
              <button class="row-link" onclick={() => router.set({ alarm: one.name })}>
                {one.name}
              </button>
              <code class="narrow muted cut">{rule(one)}</code>
            </td>
            <td class="grow mid">
              <code>{rule(one)}</code>
              {#if one.match && one.match !== '*'}
                <span class="muted small wide">{called(one.metric, one.match)}</span>
              {/if}
            </td>
            <td class={['mid', { muted: !notified(one) }]}>
              {notified(one) || text.nobody}
            </td>
            <td>
              <input
                type="checkbox"
                aria-label={text.onLabel(one.name)}
                checked={one.enabled !== false}
                onchange={() => toggle(one)}
              />
            </td>
          </tr>
        {/each}
      </tbody>
    </table>
  {/snippet}
  {#snippet editor(alarm, onclose)}<Edit {alarm} {onclose} />{/snippet}
</ResourceList>

<style>
  .off {
    color: var(--muted);
  }

  input[type='checkbox'] {
    position: relative;
    z-index: 1;
  }
</style>
