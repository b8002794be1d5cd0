<script lang="ts">
  // How far a subscription is that runs behind the publishers, its way back, and what its plugin
  // remembers.
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import type { Subscription } from '../../figures'
  import { SLOWING } from '../../health'
  import { language, time, whole } from '../../language.svelte'
  import { live, SELDOM } from '../../live.svelte'
  import { stages } from '../../pipeline'
  import { told } from '../../told.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Facts from '../../ui/Facts.svelte'
  import Field from '../../ui/Field.svelte'
  import State from '../../ui/State.svelte'

  interface Props {
    topic: string
    subscription: Subscription
    onclose: () => void
  }

  let { topic, subscription, onclose }: Props = $props()

  const text = $derived(language.text.topics)
  const path = $derived({ topic, subscription: subscription.name })
  const deed = new Deed()
  const place = live((signal) =>
    call('get', '/v1/topics/{topic}/subscriptions/{subscription}/cursor', { path, signal }),
  )
  const memory = live((signal) => {
    const query = { limit: 50 }
    return call('get', '/v1/topics/{topic}/subscriptions/{subscription}/state', {
      path,
      query,
      signal,
    })
  }, SELDOM)
  let from = $state<number | null>(null)
  let isNew = $state(false)

  async function replay() {
    const ids = isNew ? ('new' as const) : ('same' as const)
    const body = { from: { sequence: from ?? 0 }, ids }
    const isDone = await deed.run(() =>
      call('post', '/v1/topics/{topic}/subscriptions/{subscription}/replay', { path, body }),
    )
    if (!isDone) return
    told.say(text.replaying)
    onclose()
  }
</script>

<Dialog
  title={text.progressTitle(subscription.name)}
  submit={text.replay}
  {deed}
  isReady={from !== null}
  {onclose}
  onsubmit={replay}
>
  <State of={place} height={80}>
    {#snippet children(found)}
      <Facts
        facts={[
          [text.nextEvent, whole(found.next)],
          [text.lag, whole(found.lag)],
          [text.missed, found.missed ? whole(found.missed) : undefined],
          [text.timers, found.timers && whole(found.timers.pending)],
          [text.overdueTimers, found.timers?.overdue ? whole(found.timers.overdue) : undefined],
          [text.nextTimer, found.timers && time(found.timers.next_due_at)],
          [
            SLOWING.includes(found.obstacle?.code ?? '') ? text.slowed : text.obstacle,
            found.obstacle?.detail,
          ],
        ]}
      />
    {/snippet}
  </State>
  {#if stages(subscription).length > 0}
    <State of={memory} height={20}>
      {#snippet children(found)}
        {#if found.keys > 0}
          <details>
            <summary class="small">{text.remembers(found.keys)}</summary>
            <Facts
              facts={found.items.map((one): [string, string | undefined] => [
                one.key,
                one.value ?? one.value_base64,
              ])}
            />
          </details>
        {/if}
      {/snippet}
    </State>
  {/if}
  <Field label={text.replayFrom} help={text.replayHelp}>
    <input type="number" min="0" bind:value={from} />
  </Field>
  <label class="row"><input type="checkbox" bind:checked={isNew} />{text.newIds}</label>
</Dialog>

<style>
  summary {
    margin-bottom: 8px;
    cursor: pointer;
  }
</style>
