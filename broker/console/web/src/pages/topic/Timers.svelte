<script lang="ts">
  // The pending timers of a subscription, by key.
  import { call } from '../../api/client'
  import { duration, language, time } from '../../language.svelte'
  import { attention, live } from '../../live.svelte'
  import { routingText } from '../../text/routing'
  import Confirm from '../../ui/Confirm.svelte'
  import State from '../../ui/State.svelte'

  let { topic, name, isLocked }: { topic: string; name: string; isLocked: boolean } = $props()

  const ROUTE = '/v1/topics/{topic}/subscriptions/{subscription}/state'
  const ROWS = 10

  const text = $derived(routingText().timers)
  const path = $derived({ topic, subscription: name })
  let prefix = $state('')
  /** The positions of the pages that were opened, up to the current one. */
  let pages = $state<string[]>([])
  let cancelled = $state<string>()

  const shown = live((signal) => {
    const query = { timers: true, prefix, limit: ROWS, after: pages.at(-1) }
    return call('get', ROUTE, { path, query, signal })
  })

  async function cancel(key: string) {
    await call('post', ROUTE, { path, body: { cancel_timers: [key] } })
    return text.cancelled
  }
</script>

<section class="panel" aria-labelledby="timers">
  <div class="row spread wrap head">
    <div class="row wrap">
      <h2 id="timers">{text.title}</h2>
      {#if shown.data?.timers}
        {const { pending, overdue, next_due_at } = $derived(shown.data.timers)}
        <span class="small muted">{text.summary(pending, time(next_due_at))}</span>
        {#if overdue}<span class="tag warn">{text.overdueCount(overdue)}</span>{/if}
      {/if}
    </div>
    <input
      type="search"
      aria-label={text.find}
      placeholder={text.find}
      bind:value={prefix}
      oninput={() => (pages = [])}
    />
  </div>
  <State of={shown} height={80}>
    {#snippet children({ items, next })}
      {#if items.length === 0}
        <p class="muted none">{prefix ? text.noMatch : text.none}</p>
      {:else}
        <table class="list">
          <thead>
            <tr>
              <th>{text.key}</th>
              <th class="mid">{text.due}</th>
              <th class="right">{text.left}</th>
              <th><span class="hidden">{text.cancel}</span></th>
            </tr>
          </thead>
          <tbody>
            {#each items as { key, due_at } (key)}
              {const due = $derived(due_at!)}
              {const left = $derived((Date.parse(due) - attention.now) / 1_000)}
              <tr>
                <td class="grow cut mono" title={key}>{key}</td>
                <td class="mid number">{time(due)}</td>
                <td class={['right', { warn: left < -2 }]} title={time(due)}>
                  {left < -2 ? text.overdue(duration(-left)) : duration(Math.max(0, left))}
                </td>
                <td>
                  <button
                    class="button small"
                    disabled={isLocked}
                    aria-label={text.cancelOf(key)}
                    onclick={() => (cancelled = key)}
                  >
                    {text.cancel}
                  </button>
                </td>
              </tr>
            {/each}
          </tbody>
        </table>
      {/if}
      {#if pages.length > 0 || next}
        <div class="row more">
          <button class="button small" disabled={!pages.length} onclick={() => pages.pop()}>
            {language.text.actions.back}
          </button>
          <button
            class="button small"
            disabled={!next || next === pages.at(-1)}
            onclick={() => pages.push(next!)}
          >
            {language.text.actions.next}
          </button>
        </div>
      {/if}
    {/snippet}
  </State>
</section>

{#if cancelled !== undefined}
  <Confirm
    title={text.cancelTitle}
    why={text.cancelWhy(cancelled)}
    submit={text.cancelTitle}
    run={() => cancel(cancelled!)}
    onclose={() => (cancelled = undefined)}
  />
{/if}

<style>
  .head {
    padding: 12px 16px 8px 18px;
  }

  .head input {
    max-width: 240px;
  }

  th {
    position: relative;
  }

  .none {
    padding: 8px 18px 18px;
  }

  .more {
    justify-content: flex-end;
    padding: 10px 16px;
    border-top: 1px solid var(--line);
  }
</style>
