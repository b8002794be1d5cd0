<script lang="ts">
  // A user: what they may do, and the keys that prove who asks.
  import { call, type Schemas } from '../../api/client'
  import { SHOWN_MAX } from '../../figures'
  import { language } from '../../language.svelte'
  import { accessText } from '../../text/access'
  import { live, ONCE } from '../../live.svelte'
  import { router } from '../../route.svelte'
  import ResourceDialog from '../../ui/ResourceDialog.svelte'
  import Choice from './Choice.svelte'
  import Keys from './Keys.svelte'
  import { changes, REQUEST_LIMITS } from './limits'
  import Limits from './Limits.svelte'
  import May from './May.svelte'

  let { user, onclose }: { user?: Schemas['User']; onclose: () => void } = $props()

  const text = $derived(accessText())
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

  function put() {
    const body = { policies: chosen, teams: own, disabled: isDisabled, limits: changes(limits) }
    return call('put', '/v1/users/{user}', { path: { user: name }, before, body })
  }

  const remove = () => call('delete', '/v1/users/{user}', { path: { user: name } })

  // A new user needs a key next, so the dialog stays open.
  const onsaved = () => (before ? onclose() : router.set({ user: name }))
</script>

<ResourceDialog
  section="users"
  {before}
  bind:name
  nameField={{ input: { placeholder: 'billing' } }}
  create={text.newUser}
  {put}
  removal={{ title: text.deleteUser, why: text.deleteUserWhy, run: remove }}
  submit={before ? language.text.actions.save : language.text.actions.create}
  isWide={before !== undefined}
  actions={before && disable}
  {onsaved}
  {onclose}
>
  <Choice title={text.policies} names={names(policies.data)} bind:chosen />
  {#if teams.data?.items.length}
    <Choice title={text.teams} names={names(teams.data)} bind:chosen={own} />
  {/if}
  <Limits names={REQUEST_LIMITS} bind:limits />
  {#if before}
    <Keys user={before.name} />
    <May user={before.name} />
  {/if}
</ResourceDialog>

{#snippet disable()}
  <label class="row"><input type="checkbox" bind:checked={isDisabled} />{text.disable}</label>
{/snippet}
