<script lang="ts">
  // An account: its name, its limits, and whether its users are let in.
  import { call, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import { session } from '../../session.svelte'
  import { told } from '../../told.svelte'
  import Confirm from '../../ui/Confirm.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import { ACCOUNT_LIMITS, given } from './limits'
  import Limits from './Limits.svelte'

  let { account, onclose }: { account?: Schemas['Account']; onclose: () => void } = $props()

  const text = $derived(language.text.access)
  const deed = new Deed()

  // The form begins with the account as it is, and then belongs to whoever types.
  // svelte-ignore state_referenced_locally
  const before = account
  let number = $state(before?.name ?? '')
  let title = $state(before?.display_name ?? '')
  let limits = $state({ ...before?.limits })
  let isDisabled = $state(before?.disabled ?? false)
  let isLeaving = $state(false)

  async function save() {
    const body = { display_name: title, disabled: isDisabled, limits: given(limits) }
    const headers: Record<string, string> = before
      ? { 'if-match': `"${before.version}"` }
      : { 'if-none-match': '*' }
    const put = { path: { account: number }, body, headers }
    if (!(await deed.run(() => call('put', '/v1/accounts/{account}', put)))) return
    told.say(language.text.settings.saved)
    onclose()
  }

  async function remove() {
    await call('delete', '/v1/accounts/{account}', { path: { account: number } })
    if (session.account === number) session.enter('')
    onclose()
    return language.text.queues.deleted(number)
  }
</script>

<Dialog
  title={before?.name ?? text.newAccount}
  submit={before ? language.text.actions.save : language.text.actions.create}
  {deed}
  isReady={/^[0-9]{12}$/.test(number)}
  {onclose}
  onsubmit={save}
>
  {#if !before}
    <Field label={text.account} help={text.accountHelp}>
      <input
        bind:value={number}
        required
        autocomplete="off"
        inputmode="numeric"
        placeholder="123456789012"
      />
    </Field>
  {/if}
  <Field label={language.text.queues.name}>
    <input bind:value={title} autocomplete="off" />
  </Field>
  <Limits names={ACCOUNT_LIMITS} bind:limits />
  {#if before}
    <div class="row spread wrap">
      <label class="row">
        <input type="checkbox" bind:checked={isDisabled} />{text.disableAccount}
      </label>
      <button type="button" class="button small danger" onclick={() => (isLeaving = true)}>
        {text.deleteAccount}
      </button>
    </div>
  {/if}
</Dialog>

{#if isLeaving}
  <Confirm
    title={text.deleteAccount}
    why={text.deleteAccountWhy}
    name={number}
    submit={language.text.actions.remove}
    run={remove}
    onclose={() => (isLeaving = false)}
  />
{/if}
