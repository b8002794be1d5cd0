<script lang="ts">
  import { call, type RawJson } from '../../api/client'
  import type { Queue } from '../../figures'
  import { language } from '../../language.svelte'
  import { open } from '../../route.svelte'
  import { QUEUE } from '../../settings'
  import { fields } from '../../text/fields'
  import Confirm from '../../ui/Confirm.svelte'
  import Form from '../../ui/Form.svelte'
  import { withoutUnused } from './feed'

  let { queue }: { queue: Queue } = $props()

  const text = $derived(language.text.queues)
  const path = $derived({ queue: queue.name })
  let isLeaving = $state(false)

  const save = (body: RawJson, before: { version: number }) =>
    call('put', '/v1/queues/{queue}', { path, before, body }).then(withoutUnused)

  async function remove() {
    await call('delete', '/v1/queues/{queue}', { path })
    open(['queues'])
    return text.deleted(queue.name)
  }
</script>

<Form thing={withoutUnused(queue)} groups={QUEUE} words={fields().queue} {save} />
<div class="row spread wrap end">
  <p class="small muted">{text.deleteWhy}</p>
  <button class="button danger" onclick={() => (isLeaving = true)}>{text.delete}</button>
</div>

{#if isLeaving}
  <Confirm
    title={text.delete}
    why={text.deleteWhy}
    name={queue.name}
    submit={text.delete}
    run={remove}
    onclose={() => (isLeaving = false)}
  />
{/if}

<style>
  .end {
    padding: 18px;
  }
</style>
