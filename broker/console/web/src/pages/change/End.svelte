<script lang="ts">
  // Asks before a change is promoted or rolled back.
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { changesText } from '../../text/changes'
  import { routingText } from '../../text/routing'
  import { told } from '../../told.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import { COMPILING } from '../plugin/catalog'
  import type { Change } from './changes'
  import { memberNames } from './list'

  interface Props {
    change: Change
    action: 'promote' | 'rollback'
    onclose: () => void
  }

  let { change, action, onclose }: Props = $props()

  const NAMES_MAX = 10

  const text = $derived(changesText()[action])
  const deed = new Deed()
  let reason = $state('')

  async function end() {
    const message = text.done(change.number)
    const ended = await call('post', `/v1/changes/{change}/${action}`, {
      path: { change: change.number },
      body: { reason: reason || undefined },
      patience: COMPILING,
    })
    const trials = ended.interrupts?.map(({ number }) => changesText().interrupts(number)) ?? []
    told.say([message, ...trials].join(' · '))
    onclose()
  }
</script>

<Dialog
  title={text.title(change.number)}
  submit={text.submit}
  {deed}
  isDanger={action === 'rollback'}
  {onclose}
  onsubmit={() => deed.run(end)}
>
  <p>{text.why(memberNames({ ...change, members: change.members.slice(0, NAMES_MAX) }))}</p>
  {#if action === 'rollback' && change.project}
    <p class="small muted">{changesText().revertFile(change.project)}</p>
  {/if}
  <Field label={routingText().reason}>
    <input bind:value={reason} maxlength="200" autocomplete="off" />
  </Field>
</Dialog>
