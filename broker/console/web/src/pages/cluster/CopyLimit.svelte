<script lang="ts">
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import { told } from '../../told.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'

  let { current, onclose }: { current?: number; onclose: () => void } = $props()

  const text = $derived(language.text.cluster.placement)
  const deed = new Deed()
  // svelte-ignore state_referenced_locally
  let limit = $state(current || null)

  async function save() {
    const body = { copy_mib_per_second: limit ?? 0 }
    if (!(await deed.run(() => call('post', '/v1/cluster/balancing', { body })))) return
    told.say(language.text.settings.saved)
    onclose()
  }
</script>

<Dialog title={text.setCopyLimit} {deed} {onclose} onsubmit={save}>
  <Field label={text.copyLimit} help={text.copyLimitHelp}>
    <input
      type="number"
      min="0"
      max="100000"
      bind:value={limit}
      placeholder={language.text.settings.unset.unlimited}
    />
  </Field>
</Dialog>
