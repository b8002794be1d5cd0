<script lang="ts">
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import { told } from '../../told.svelte'
  import Dialog from '../../ui/Dialog.svelte'

  let { group, onclose }: { group: number; onclose: () => void } = $props()

  const text = $derived(language.text.cluster.placement)
  const deed = new Deed()
  let pauses = $state(false)

  async function cancel() {
    // Pause first, or the controller could start another move between the two requests.
    if (pauses) await call('post', '/v1/cluster/balancing', { body: { paused: true } })
    await call('post', '/v1/cluster/balancing/cancel', { body: { group } })
    told.say(text.moveCancelled)
    onclose()
  }
</script>

<Dialog
  title={text.cancelTitle(group)}
  submit={text.abandon}
  {deed}
  {onclose}
  onsubmit={() => deed.run(cancel)}
>
  <p>{text.cancelWhy}</p>
  <label class="row"><input type="checkbox" bind:checked={pauses} />{text.alsoPause}</label>
</Dialog>
