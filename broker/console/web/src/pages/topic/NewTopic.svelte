<script lang="ts">
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import { open } from '../../route.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'

  let { onclose }: { onclose: () => void } = $props()

  const text = $derived(language.text.topics)
  const deed = new Deed()
  let name = $state('')

  async function create() {
    const isDone = await deed.run(() =>
      call('put', '/v1/topics/{topic}', { path: { topic: name }, before: undefined }),
    )
    if (isDone) open(['topics', name])
  }
</script>

<Dialog
  title={text.create}
  submit={language.text.actions.create}
  {deed}
  isReady={name !== ''}
  {onclose}
  onsubmit={create}
>
  <Field label={language.text.queues.name} help={text.createHelp}>
    <input bind:value={name} required autocomplete="off" spellcheck="false" placeholder="orders" />
  </Field>
</Dialog>
