<script lang="ts">
  import { call } from '../../api/client'
  import type { Queue } from '../../figures'
  import { language } from '../../language.svelte'
  import { historyText } from '../../text/history'
  import Confirm from '../../ui/Confirm.svelte'
  import Icon from '../../ui/Icon.svelte'
  import Resend from '../resend/Resend.svelte'
  import Redrive from './Redrive.svelte'
  import Rewind from './Rewind.svelte'
  import Send from './Send.svelte'

  let { queue, isLetters }: { queue: Queue; isLetters: boolean } = $props()

  const text = $derived(language.text.queues)
  let asked = $state<'' | 'send' | 'redrive' | 'resend' | 'rewind' | 'purge'>('')
  const close = () => (asked = '')

  async function purge() {
    const { purged } = await call('post', '/v1/queues/{queue}/purge', {
      path: { queue: queue.name },
    })
    return text.purged(purged)
  }
</script>

<button class="button" onclick={() => (asked = 'purge')}>{text.purge}</button>
{#if !isLetters}
  <button class="button" onclick={() => (asked = 'resend')}>{historyText().resend.open}</button>
{/if}
{#if queue.rewind_seconds}
  <button class="button" onclick={() => (asked = 'rewind')}>
    <Icon name="back" size={14} />{text.rewind}
  </button>
{/if}
<button class={['button', { main: !isLetters }]} onclick={() => (asked = 'send')}>
  <Icon name="send" size={14} />{text.send}
</button>
{#if isLetters}
  <button class="button main" disabled={!queue.counters?.ready} onclick={() => (asked = 'redrive')}>
    <Icon name="back" size={14} />{text.redrive}
  </button>
{/if}

{#if asked === 'purge'}
  <Confirm
    title={text.purgeTitle}
    why={text.purgeWhy}
    name={queue.name}
    submit={text.purge}
    run={purge}
    onclose={close}
  />
{:else if asked === 'resend'}
  <Resend queue={queue.name} onclose={close} />
{:else if asked === 'rewind'}
  <Rewind {queue} onclose={close} />
{:else if asked === 'send'}
  <Send {queue} onclose={close} />
{:else if asked === 'redrive'}
  <Redrive {queue} onclose={close} />
{/if}
