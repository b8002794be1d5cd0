<script lang="ts">
  // What alarms have said, and who was told.
  import { call, type Schemas } from '../../api/client'
  import { language, time } from '../../language.svelte'
  import { alarmsText } from '../../text/alarms'
  import { accessText } from '../../text/access'
  import { live, SELDOM } from '../../live.svelte'
  import { router } from '../../route.svelte'
  import State from '../../ui/State.svelte'
  import { called } from './words'

  const ROWS = 50

  const text = $derived(alarmsText())
  const after = $derived(router.now.query.get('after') ?? '')
  const shown = live((signal) => {
    const query = { limit: ROWS, after: after ? Number(after) : undefined }
    return call('get', '/v1/alarm-log', { query, signal })
  }, SELDOM)

  function objects(record: Schemas['AlarmRecord']): string {
    const names = record.objects.map((one) => called(record.metric, one.name))
    const others = names.length - 3 + record.more
    return names.slice(0, 3).join(', ') + (others > 0 ? ` +${others}` : '')
  }
</script>

<State of={shown} height={400}>
  {#snippet children(found)}
    {#if found.items.length === 0}
      <p class="panel muted none">{text.noLog}</p>
    {:else}
      <div class="panel">
        <table class="list">
          <thead>
            <tr>
              <th>{accessText().at}</th>
              <th>{text.alarm}</th>
              <th class="mid">{text.object}</th>
              <th>{text.toldTo}</th>
            </tr>
          </thead>
          <tbody>
            {#each found.items as record (record.sequence)}
              <tr>
                <td class="muted number">{time(record.at)}</td>
                <td class="lead cut">
                  <span class={['tag', { bad: record.kind === 'firing' }]}>
                    {text.kinds[record.kind]}
                  </span>
                  {record.alarm}
                  <span class="narrow small muted cut">{objects(record)}</span>
                </td>
                <td class="grow cut mid">{objects(record)}</td>
                <td>
                  <span class="row">
                    {#if record.silenced}<span class="muted">{text.states.silenced}</span>{/if}
                    {#each record.notified as one (one.notifier)}
                      <span
                        class={[
                          'tag',
                          { bad: one.state === 'given_up', warn: one.state === 'waiting' },
                        ]}
                        title={one.reason ?? text.telling[one.state]}
                      >
                        {one.notifier}{one.state === 'told' ? '' : ` · ${text.telling[one.state]}`}
                      </span>
                    {/each}
                  </span>
                </td>
              </tr>
            {/each}
          </tbody>
        </table>
        {#if after || found.next}
          <div class="row more">
            {#if after}
              <button class="button small" onclick={() => router.set({ after: '' })}>
                {language.text.topics.newest}
              </button>
            {/if}
            {#if found.next}
              <button class="button small" onclick={() => router.set({ after: found.next! })}>
                {language.text.topics.older}
              </button>
            {/if}
          </div>
        {/if}
      </div>
    {/if}
  {/snippet}
</State>

<style>
  .panel {
    overflow: hidden;
  }

  .none {
    padding: 56px 20px;
    text-align: center;
  }

  .more {
    justify-content: flex-end;
    padding: 10px 16px;
    border-top: 1px solid var(--line);
  }
</style>
