<script lang="ts">
  import { call, type Schemas } from '../../api/client'
  import type { Queue } from '../../figures'
  import { language, time } from '../../language.svelte'
  import Confirm from '../../ui/Confirm.svelte'
  import EventView from '../../ui/EventView.svelte'
  import Facts from '../../ui/Facts.svelte'
  import Send from './Send.svelte'

  interface Props {
    queue: Queue
    message: Schemas['PeekedMessage']
    onclose: () => void
    onredrive: () => void
  }

  let { queue, message, onclose, onredrive }: Props = $props()

  const text = $derived(language.text.queues)
  const letter = $derived(message.dead_letter)
  /** Such a message is delivered, or dropped, by whoever knows how it ended. */
  const isTransaction = $derived(message.event.type === 'millrace.transaction')
  let decision = $state<'' | 'commit' | 'rollback'>('')
  let isLeaving = $state(false)
  let isAgain = $state(false)

  const facts = $derived([
    [text.sequence, String(message.sequence)],
    [text.came, time(message.enqueued_at)],
    [text.state, text[message.state as 'ready']],
    [text.receives, String(message.receive_count)],
    [text.readyAt, message.visible_at && time(message.visible_at)],
    [text.letterFrom, letter && `${letter.queue} ${letter.sequence}`],
    [
      text.letterWhy,
      letter && `${text.deaths[letter.reason]}${letter.detail ? `: ${letter.detail}` : ''}`,
    ],
  ] as [string, string | undefined][])

  const path = $derived({ queue: queue.name, sequence: message.sequence } as never)

  async function decide() {
    const address = `/v1/queues/{queue}/transactions/{sequence}/${decision as 'commit'}` as const
    await call('post', address, { path })
    const said = text.decided[decision as 'commit']
    onclose()
    return said
  }

  async function remove() {
    await call('delete', '/v1/queues/{queue}/messages/{sequence}', { path })
    onclose()
    return text.messageDeleted(message.sequence)
  }
</script>

<Facts {facts} />
<EventView event={message.event} />
<div class="row wrap">
  {#if isTransaction}
    {#each ['commit', 'rollback'] as const as one (one)}
      <button class="button small" onclick={() => (decision = one)}>{text.decide[one]}</button>
    {/each}
  {:else if letter}
    <button class="button small" onclick={onredrive}>{text.redrive}</button>
  {:else}
    <button class="button small" onclick={() => (isAgain = true)}>{text.sendCopy}</button>
  {/if}
  <button
    class="button small danger"
    disabled={message.state === 'leased'}
    onclick={() => (isLeaving = true)}
  >
    {text.deleteMessage}
  </button>
</div>

{#if isAgain}<Send {queue} from={message.event} onclose={() => (isAgain = false)} />{/if}
{#if decision}
  <Confirm
    title={text.decide[decision]}
    why={text.decideWhy[decision]}
    submit={text.decide[decision]}
    run={decide}
    onclose={() => (decision = '')}
  />
{/if}
{#if isLeaving}
  <Confirm
    title={text.deleteMessage}
    why={text.deleteMessageWhy}
    submit={language.text.actions.remove}
    run={remove}
    onclose={() => (isLeaving = false)}
  />
{/if}
