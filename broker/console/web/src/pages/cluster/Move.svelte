<script lang="ts">
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import { told } from '../../told.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'

  let { groups, onclose }: { groups: number[]; onclose: () => void } = $props()

  const text = $derived(language.text.cluster)
  const deed = new Deed()
  // Group 0 has the catalog, and no queues.
  const targets = $derived(groups.filter((group) => group > 0))
  let kind = $state<'queue' | 'topic'>('queue')
  let queue = $state('')
  let group = $state(1)

  async function move() {
    const body = { [kind]: queue, group }
    if (!(await deed.run(() => call('post', '/v1/cluster/move', { body })))) return
    told.say(text.moveBegun(queue))
    onclose()
  }
</script>

<Dialog
  title={text.move}
  submit={text.move}
  {deed}
  isReady={queue !== ''}
  {onclose}
  onsubmit={move}
>
  <p class="muted">{text.moveWhy}</p>
  <Field label={text.kind}>
    <select bind:value={kind}>
      <option value="queue">{text.queue}</option>
      <option value="topic">{text.topic}</option>
    </select>
  </Field>
  <Field label={text[kind]}>
    <input bind:value={queue} required autocomplete="off" spellcheck="false" />
  </Field>
  <Field label={text.toGroup}>
    <select bind:value={group}>
      {#each targets as one (one)}<option value={one}>{one}</option>{/each}
    </select>
  </Field>
</Dialog>
