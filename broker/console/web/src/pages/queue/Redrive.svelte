<script lang="ts">
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import type { Queue } from '../../figures'
  import { language } from '../../language.svelte'
  import { told } from '../../told.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'

  let { queue, onclose }: { queue: Queue; onclose: () => void } = $props()

  const text = $derived(language.text.queues)
  const deed = new Deed()
  let to = $state('')
  let pace = $state<number | null>(null)

  async function redrive() {
    const body = { to: to || undefined, per_second: pace ?? undefined }
    const path = { queue: queue.name }
    const isDone = await deed.run(() => call('post', '/v1/queues/{queue}/redrives', { path, body }))
    if (!isDone) return
    told.say(text.redriving)
    onclose()
  }
</script>

<Dialog title={text.redriveTitle} submit={text.redrive} {deed} {onclose} onsubmit={redrive}>
  <p>{text.redriveWhy(queue.counters?.ready ?? 0)}</p>
  <Field label={text.redriveTo} help={text.redriveToHelp}>
    <input bind:value={to} autocomplete="off" spellcheck="false" placeholder={text.sources} />
  </Field>
  <Field label={text.redrivePace} help={text.redrivePaceHelp}>
    <input type="number" min="1" max="10000" bind:value={pace} placeholder="100" />
  </Field>
</Dialog>
