<script lang="ts">
  import { call } from '../../api/client'
  import { SHOWN_MAX } from '../../figures'
  import { language, time } from '../../language.svelte'
  import { accessText } from '../../text/access'
  import { live, SELDOM } from '../../live.svelte'
  import { router } from '../../route.svelte'
  import ResourceList from '../../ui/ResourceList.svelte'
  import EditUser from './EditUser.svelte'

  const text = $derived(accessText())
  const query = { limit: SHOWN_MAX }
  const all = live((signal) => call('get', '/v1/users', { query, signal }), SELDOM)
  const me = live((signal) => call('get', '/v1/me', { signal }), SELDOM)
</script>

<ResourceList
  of={all}
  about={me.data?.user ? text.youAre(me.data.user.name) : text.usersWhat}
  create={text.newUser}
  parameter="user"
  empty={{ title: text.noUsers, why: text.noUsersWhy }}
>
  {#snippet children(items)}
    <table class="list">
      <thead>
        <tr>
          <th>{language.text.queues.name}</th>
          <th>{text.policies}</th>
          <th class="mid">{text.changed}</th>
        </tr>
      </thead>
      <tbody>
        {#each items as user (user.name)}
          <tr>
            <td>
              <button class="row-link" onclick={() => router.set({ user: user.name })}>
                {user.name}
              </button>
            </td>
            <td class="grow">
              <span class="row cut">
                {#if user.disabled}<span class="tag bad">{text.disabled}</span>{/if}
                {#each user.policies ?? [] as policy (policy)}<span class="tag">
                    {policy}
                  </span>{/each}
                {#each user.teams ?? [] as team (team)}<span class="tag accent">
                    {text.team(team)}
                  </span>{/each}
              </span>
            </td>
            <td class="mid muted number">{time(user.updated_at)}</td>
          </tr>
        {/each}
      </tbody>
    </table>
  {/snippet}
  {#snippet editor(user, onclose)}<EditUser {user} {onclose} />{/snippet}
</ResourceList>
