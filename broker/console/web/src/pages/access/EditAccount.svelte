<script lang="ts">
  // An account: its name, its limits, and whether its users are let in.
  import { call, type Schemas } from '../../api/client'
  import { language } from '../../language.svelte'
  import { accessText } from '../../text/access'
  import { session } from '../../session.svelte'
  import Field from '../../ui/Field.svelte'
  import ResourceDialog from '../../ui/ResourceDialog.svelte'
  import { ACCOUNT_LIMITS, changes } from './limits'
  import Limits from './Limits.svelte'

  let { account, onclose }: { account?: Schemas['Account']; onclose: () => void } = $props()

  const text = $derived(accessText())

  // The form begins with the account as it is, and then belongs to whoever types.
  // svelte-ignore state_referenced_locally
  const before = account
  let number = $state(before?.name ?? '')
  let title = $state(before?.display_name ?? '')
  let limits = $state({ ...before?.limits })
  let isDisabled = $state(before?.disabled ?? false)

  function put() {
    const body = { display_name: title, disabled: isDisabled, limits: changes(limits) }
    return call('put', '/v1/accounts/{account}', { path: { account: number }, before, body })
  }

  async function remove() {
    await call('delete', '/v1/accounts/{account}', { path: { account: number } })
    if (session.account === number) session.enter('')
  }
</script>

<ResourceDialog
  section="accounts"
  {before}
  bind:name={number}
  nameField={{
    label: text.account,
    help: text.accountHelp,
    input: { inputmode: 'numeric', placeholder: '123456789012' },
  }}
  create={text.newAccount}
  {put}
  removal={{ title: text.deleteAccount, why: text.deleteAccountWhy, run: remove }}
  submit={before ? language.text.actions.save : language.text.actions.create}
  isReady={/^[0-9]{12}$/.test(number)}
  actions={before && disable}
  {onclose}
>
  <Field label={language.text.queues.name}>
    <input bind:value={title} autocomplete="off" />
  </Field>
  <Limits names={ACCOUNT_LIMITS} bind:limits />
</ResourceDialog>

{#snippet disable()}
  <label class="row">
    <input type="checkbox" bind:checked={isDisabled} />{text.disableAccount}
  </label>
{/snippet}
