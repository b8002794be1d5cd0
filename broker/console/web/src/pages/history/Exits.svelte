<script lang="ts">
  // How and when messages left a queue, oldest first.
  import { call, type Schemas } from '../../api/client'
  import { language, time, whole } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { link, router } from '../../route.svelte'
  import { session } from '../../session.svelte'
  import { historyText } from '../../text/history'
  import Field from '../../ui/Field.svelte'
  import { ROWS } from '../../ui/Pages.svelte'
  import State from '../../ui/State.svelte'
  import TimeInput from '../../ui/TimeInput.svelte'
  import { describe, stepName } from './words'

  type Exit = Schemas['Exit']

  let { queue }: { queue: string } = $props()

  const OUTCOMES: Schemas['ExitOutcome'][] = [
    'acknowledged',
    'dead_lettered',
    'redriven',
    'rejected',
    'expired',
    'dropped',
    'purged',
    'deleted',
    'retracted',
    'erased',
  ]

  const text = $derived(historyText().exits)
  const queues = $derived(language.text.queues)
  const outcome = $derived(router.now.query.get('outcome') ?? '')
  const from = $derived(router.now.query.get('from') ?? '')
  const after = $derived(router.now.query.get('after') ?? '')

  // The broker limits the work for a page, so one can be empty although more exits follow.
  const shown = live(async (signal) => {
    const path = { queue }
    const query = { outcome: outcome as never, from_time: from, limit: ROWS, after }
    for (;;) {
      const page = await call('get', '/v1/queues/{queue}/history', { path, query, signal })
      if (page.items.length > 0 || !page.next) return page
      query.after = page.next
    }
  }, ONCE)

  function eventLink(topic: string, sequence: number): string {
    const query = { tab: 'events', before: String(sequence + 1), event: String(sequence) }
    return link(['topics', topic], query)
  }
</script>

<div class="row wrap bar">
  <Field label={text.outcome}>
    <select bind:value={() => outcome, (outcome) => router.set({ outcome, after: '' })}>
      <option value="">{text.all}</option>
      {#each OUTCOMES as one (one)}<option value={one}>{stepName(one)}</option>{/each}
    </select>
  </Field>
  <Field label={text.from}>
    <TimeInput bind:value={() => from, (from) => router.set({ from, after: '' })} />
  </Field>
  <button class="button" onclick={() => (session.changes += 1)}>{queues.refresh}</button>
</div>

<State of={shown} height={300}>
  {#snippet children({ items, next, complete_since, purging })}
    <p class="small note {complete_since ? 'muted' : 'warn'}">
      {complete_since ? text.since(time(complete_since)) : text.off}
      {#if purging}{text.purging}{/if}
    </p>
    <div class="panel">
      {#if items.length === 0}
        <p class="none muted">{text.none}</p>
      {:else}
        <table class="list">
          <thead>
            <tr>
              <th>{text.at}</th>
              <th>{text.outcome}</th>
              <th class="right mid">{queues.sequence}</th>
              <th class="wide">{queues.came}</th>
              <th class="right mid">{queues.receives}</th>
              <th class="mid">{text.event}</th>
            </tr>
          </thead>
          <tbody>
            {#each items as exit, index (index)}
              <tr>
                <td class="number muted" title={exit.at}>{time(exit.at)}</td>
                <td class="grow outcome">
                  {describe({ ...exit, step: exit.outcome })}
                  <span class="narrow small cut">{@render origin(exit)}</span>
                </td>
                <td class="right mid">{exit.sequence}</td>
                <td class="wide number muted">{time(exit.enqueued_at)}</td>
                <td class="right mid">{whole(exit.receive_count)}</td>
                <td class="lead cut mid">{@render origin(exit)}</td>
              </tr>
            {/each}
          </tbody>
        </table>
      {/if}
      {#if after || next}
        <div class="row more">
          {#if after}
            <button class="button small" onclick={() => router.set({ after: '' })}>
              {queues.first}
            </button>
          {/if}
          {#if next}
            <button class="button small" onclick={() => router.set({ after: next })}>
              {language.text.actions.next}
            </button>
          {/if}
        </div>
      {/if}
    </div>
  {/snippet}
</State>

{#snippet origin({ topic, event_sequence, message_id }: Exit)}
  {#if topic && event_sequence}
    <a class="link" href={eventLink(topic, event_sequence)}>
      {text.eventOf(topic, event_sequence)}
    </a>
  {:else if message_id}
    <code class="muted" title={text.direct}>{message_id}</code>
  {/if}
{/snippet}

<style>
  .bar {
    align-items: end;
  }

  .bar :global(:is(input, select)) {
    height: 32px;
  }

  .bar,
  .note {
    margin-bottom: 12px;
  }

  table.list td.outcome {
    white-space: normal;
    overflow-wrap: anywhere;
  }

  .none {
    padding: 40px 20px;
    text-align: center;
  }

  .more {
    justify-content: flex-end;
    padding: 10px 16px;
    border-top: 1px solid var(--line);
  }
</style>
