<script lang="ts">
  import { call, type Schemas } from '../api/client'
  import { Deed } from '../deed.svelte'
  import { SHOWN_MAX } from '../figures'
  import { duration, language, time } from '../language.svelte'
  import { attention, live, SELDOM } from '../live.svelte'
  import { link, router } from '../route.svelte'
  import { scheduleText } from '../text/schedules'
  import ResourceList from '../ui/ResourceList.svelte'
  import Edit from './schedule/Edit.svelte'

  type Schedule = Schemas['Schedule']

  const text = $derived(scheduleText())
  const all = live(
    (signal) =>
      call('get', '/v1/schedules', { query: { limit: SHOWN_MAX }, signal, isExact: true }),
    SELDOM,
  )
  const deed = new Deed()

  const place = (to: { queue?: string; topic?: string }) =>
    to.queue ? link(['queues', to.queue]) : link(['topics', to.topic!])

  function next(one: Schedule): string {
    if (!one.next_at || one.enabled === false) return '–'
    const seconds = (Date.parse(one.next_at) - attention.now) / 1_000
    return seconds > 0 ? text.in(duration(seconds)) : text.due
  }

  function toggle(one: Schedule) {
    const body = { enabled: one.enabled === false }
    const path = { schedule: one.name }
    void deed.run(() => call('put', '/v1/schedules/{schedule}', { path, before: one, body }))
  }
</script>

<ResourceList
  of={all}
  heading={language.text.nav.schedules}
  create={text.create}
  parameter="schedule"
  empty={{ title: text.none, why: text.noneWhy }}
  {deed}
>
  {#snippet children(items)}
    <table class="list">
      <thead>
        <tr>
          <th>{language.text.queues.name}</th>
          <th>{text.when}</th>
          <th class="mid">{text.to}</th>
          <th class="right mid">{text.next}</th>
          <th>{text.on}</th>
        </tr>
      </thead>
      <tbody>
        {#each items as one (one.name)}
          {const to = $derived(one.to as { queue?: string; topic?: string })}
          <tr class={{ off: one.enabled === false }}>
            <td class="lead cut">
              <button class="row-link" onclick={() => router.set({ schedule: one.name })}>
                {one.name}
              </button>
              <span class="narrow small muted cut">{to.queue ?? to.topic} · {next(one)}</span>
            </td>
            <td>
              {#if one.every_seconds}
                {text.every(duration(one.every_seconds))}
              {:else}
                <code>{one.cron}</code>
                <span class="muted small wide">{one.time_zone}</span>
              {/if}
            </td>
            <td class="grow cut mid">
              <a class="link" href={place(to)}>{to.queue ?? to.topic}</a>
            </td>
            <td class="right mid muted" title={one.next_at && time(one.next_at)}>
              {next(one)}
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
  {#snippet editor(schedule, onclose)}<Edit {schedule} {onclose} />{/snippet}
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
