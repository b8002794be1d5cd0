<script lang="ts">
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import { open } from '../../route.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'

  let { onclose }: { onclose: () => void } = $props()

  const text = $derived(language.text.queues)
  const kinds = ['standard', 'fifo', 'fair', 'priority'] as const
  const deed = new Deed()

  let name = $state('')
  let kind = $state<(typeof kinds)[number]>('standard')
  let letters = $state('')

  async function create() {
    const config = { kind, dead_letter: letters ? { queue: letters, max_receives: 5 } : undefined }
    const path = { queue: name }
    const isDone = await deed.run(() =>
      call('put', '/v1/queues/{queue}', { path, before: undefined, body: config }),
    )
    if (isDone) open(['queues', name])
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
  <Field label={text.name}>
    <input
      bind:value={name}
      required
      autocomplete="off"
      spellcheck="false"
      placeholder="orders-eu"
    />
  </Field>
  <fieldset>
    <legend class="small">{text.order}</legend>
    {#each kinds as one (one)}
      <label class="kind">
        <input type="radio" bind:group={kind} value={one} />
        <span><strong>{one}</strong> <span class="muted small">{text.kinds[one]}</span></span>
      </label>
    {/each}
  </fieldset>
  <Field label={text.lettersTo} help={text.lettersHelp}>
    <input bind:value={letters} autocomplete="off" spellcheck="false" placeholder="orders-dead" />
  </Field>
</Dialog>

<style>
  fieldset {
    display: grid;
    gap: 8px;
    margin: 0;
    padding: 0;
    border: 0;
  }

  legend {
    margin-bottom: 6px;
  }

  .kind {
    display: flex;
    gap: 10px;
    align-items: baseline;
  }

  strong {
    font-weight: 500;
  }
</style>
