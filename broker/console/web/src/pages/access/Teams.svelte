<script lang="ts">
  // Teams: users who may do the same.
  import { call } from '../../api/client'
  import { SHOWN_MAX } from '../../figures'
  import { language } from '../../language.svelte'
  import { accessText } from '../../text/access'
  import { live, SELDOM } from '../../live.svelte'
  import { router } from '../../route.svelte'
  import ResourceList from '../../ui/ResourceList.svelte'
  import EditTeam from './EditTeam.svelte'

  const text = $derived(accessText())
  const query = { limit: SHOWN_MAX }
  const all = live((signal) => call('get', '/v1/teams', { query, signal }), SELDOM)
</script>

<ResourceList
  of={all}
  about={text.teamsWhat}
  create={text.newTeam}
  parameter="team"
  empty={{ title: text.noTeams }}
>
  {#snippet children(items)}
    <table class="list">
      <thead>
        <tr><th>{language.text.queues.name}</th><th>{text.policies}</th></tr>
      </thead>
      <tbody>
        {#each items as team (team.name)}
          <tr>
            <td>
              <button class="row-link" onclick={() => router.set({ team: team.name })}>
                {team.name}
              </button>
            </td>
            <td class="grow">
              <span class="row cut">
                {#each team.policies ?? [] as policy (policy)}
                  <span class="tag">{policy}</span>
                {/each}
              </span>
            </td>
          </tr>
        {/each}
      </tbody>
    </table>
  {/snippet}
  {#snippet editor(team, onclose)}<EditTeam {team} {onclose} />{/snippet}
</ResourceList>
