<script lang="ts">
  // A user: what they may do, and the keys that prove who asks.
  import { call, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { SHOWN_MAX } from '../../figures'
  import { language } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { router } from '../../route.svelte'
  import { told } from '../../told.svelte'
  import Confirm from '../../ui/Confirm.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import Choice from './Choice.svelte'
  import Keys from './Keys.svelte'
  import { given, REQUEST_LIMITS } from './limits'
  import Limits from './Limits.svelte'
  import May from './May.svelte'

  let { user, onclose }: { user?: Schemas['User']; onclose: () => void } = $props()

  const text = $derived(language.text.access)
  const deed = new Deed()
  const query = { limit: SHOWN_MAX }
  const policies = live((signal) => call('get', '/v1/policies', { query, signal }), ONCE)
  const teams = live((signal) => call('get', '/v1/teams', { query, signal }), ONCE)
  const names = (found?: { items: { name: string }[] }) => found?.items.map((one) => one.name) ?? []

  // The form begins with the user as it is, and then belongs to whoever types.
  // svelte-ignore state_referenced_locally
  const before = user
  let name = $state(before?.name ?? '')
  let chosen = $state(before?.policies ?? [])
  let own = $state(before?.teams ?? [])
  let limits = $state({ ...before?.limits })
  let isDisabled = $state(before?.disabled ?? false)
  let isLeaving = $state(false)

  async function save() {
    const body = { policies: chosen, teams: own, disabled: isDisabled, limits: given(limits) }
    const headers: Record<string, string> = before
      ? { 'if-match': `"${before.version}"` }
      : { 'if-none-match': '*' }
    const path = { user: name }
    if (!(await deed.run(() => call('put', '/v1/users/{user}', { path, body, headers })))) return
    told.say(language.text.settings.saved)
    // A new user needs a key next.
    if (before) onclose()
    else router.set({ user: name })
  }

  async function remove() {
    await call('delete', '/v1/users/{user}', { path: { user: name } })
    onclose()
    return language.text.queues.deleted(name)
  }
</script>

<Dialog
  title={before?.name ?? text.newUser}
  submit={before ? language.text.actions.save : language.text.actions.create}
  {deed}
  isReady={name !== ''}
  isWide={before !== undefined}
  {onclose}
  onsubmit={save}
>
  {#if !before}
    <Field label={language.text.queues.name}>
      <input
        bind:value={name}
        required
        autocomplete="off"
        spellcheck="false"
        placeholder="billing"
      />
    </Field>
  {/if}
  <Choice title={text.policies} names={names(policies.data)} bind:chosen />
  {#if teams.data?.items.length}
    <Choice title={text.teams} names={names(teams.data)} bind:chosen={own} />
  {/if}
  <Limits names={REQUEST_LIMITS} bind:limits />
  {#if before}
    <Keys user={before.name} />
    <May user={before.name} />
    <div class="row spread">
      <label class="row"><input type="checkbox" bind:checked={isDisabled} />{text.disable}</label>
      <button type="button" class="button small danger" onclick={() => (isLeaving = true)}>
        {text.deleteUser}
      </button>
    </div>
  {/if}
</Dialog>

{#if isLeaving}
  <Confirm
    title={text.deleteUser}
    why={text.deleteUserWhy}
    {name}
    submit={language.text.actions.remove}
    run={remove}
    onclose={() => (isLeaving = false)}
  />
{/if}
