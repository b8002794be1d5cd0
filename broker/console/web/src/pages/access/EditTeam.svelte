<script lang="ts">
  import { call, type Schemas } from '../../api/client'
  import { SHOWN_MAX } from '../../figures'
  import { accessText } from '../../text/access'
  import { live, ONCE } from '../../live.svelte'
  import ResourceDialog from '../../ui/ResourceDialog.svelte'
  import Choice from './Choice.svelte'

  let { team, onclose }: { team?: Schemas['Team']; onclose: () => void } = $props()

  const text = $derived(accessText())
  const query = { limit: SHOWN_MAX }
  const policies = live((signal) => call('get', '/v1/policies', { query, signal }), ONCE)

  // A refresh of the list must not overwrite the form.
  // svelte-ignore state_referenced_locally
  const before = team
  let name = $state(before?.name ?? '')
  let chosen = $state(before?.policies ?? [])
  const path = $derived({ team: name })

  const put = () => call('put', '/v1/teams/{team}', { path, before, body: { policies: chosen } })
  // Needs no confirmation: the broker refuses to delete a team that has users.
  const remove = () => call('delete', '/v1/teams/{team}', { path })
</script>

<ResourceDialog
  section="teams"
  {before}
  bind:name
  nameField={{ input: { placeholder: 'sales' } }}
  create={text.newTeam}
  {put}
  removal={{ title: text.deleteTeam, run: remove }}
  {onclose}
>
  <Choice
    title={text.policies}
    names={policies.data?.items.map((one) => one.name) ?? []}
    bind:chosen
  />
</ResourceDialog>
