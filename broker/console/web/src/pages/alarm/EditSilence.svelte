<script lang="ts">
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { duration, language } from '../../language.svelte'
  import { alarmsText } from '../../text/alarms'
  import { told } from '../../told.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'

  interface Props {
    alarm?: string
    object?: string
    onclose: () => void
  }

  let { alarm = '*', object = '*', onclose }: Props = $props()

  const HOURS = [0.5, 1, 4, 24, 168]

  const text = $derived(alarmsText())
  const deed = new Deed()

  // The form begins with what was chosen, and then belongs to whoever types.
  // svelte-ignore state_referenced_locally
  let ofAlarm = $state(alarm)
  // svelte-ignore state_referenced_locally
  let ofObject = $state(object)
  let name = $state(`silence-${Date.now().toString(36)}`)
  let hours = $state(1)
  let reason = $state('')

  async function save() {
    const to = new Date(Date.now() + hours * 3_600_000).toISOString()
    const body = { alarm: ofAlarm, object: ofObject, to, reason }
    const put = { path: { silence: name }, before: undefined, body }
    if (!(await deed.run(() => call('put', '/v1/silences/{silence}', put)))) return
    told.say(text.silenced)
    onclose()
  }
</script>

<Dialog title={text.newSilence} {deed} isReady={name !== ''} {onclose} onsubmit={save}>
  <div class="pair">
    <Field label={text.alarm} help={text.matchHelp}>
      <input bind:value={ofAlarm} required autocomplete="off" spellcheck="false" />
    </Field>
    <Field label={text.object} help={text.matchHelp}>
      <input bind:value={ofObject} required autocomplete="off" spellcheck="false" />
    </Field>
  </div>
  <div class="pair">
    <Field label={text.howLong}>
      <select bind:value={hours}>
        {#each HOURS as one (one)}<option value={one}>{duration(one * 3_600)}</option>{/each}
      </select>
    </Field>
    <Field label={language.text.queues.name}>
      <input bind:value={name} required autocomplete="off" spellcheck="false" />
    </Field>
  </div>
  <Field label={text.reason}>
    <input bind:value={reason} autocomplete="off" />
  </Field>
</Dialog>

<style>
  .pair {
    display: grid;
    grid-template-columns: 1fr 1fr;
    gap: 16px;
  }
</style>
