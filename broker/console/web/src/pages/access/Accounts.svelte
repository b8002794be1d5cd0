<script lang="ts">
  import { call, type Schemas } from '../../api/client'
  import { SHOWN_MAX } from '../../figures'
  import { language } from '../../language.svelte'
  import { accessText } from '../../text/access'
  import { live, SELDOM } from '../../live.svelte'
  import { router } from '../../route.svelte'
  import { DEFAULT_ACCOUNT, session } from '../../session.svelte'
  import ResourceList from '../../ui/ResourceList.svelte'
  import EditAccount from './EditAccount.svelte'

  type Limits = NonNullable<Schemas['Account']['limits']>

  const text = $derived(accessText())
  const query = { limit: SHOWN_MAX }
  const all = live((signal) => call('get', '/v1/accounts', { query, signal }), SELDOM)
  const me = live((signal) => call('get', '/v1/me', { signal }), SELDOM)
  const present = $derived(session.account || me.data?.account)

  // A newer broker may have limits that this console has no text for.
  const limits = (all: Partial<Limits>) =>
    Object.entries(all)
      .map(([name, most]) => text.most[name as keyof Limits]?.(most) ?? `${name}: ${most}`)
      .join(', ')
</script>

<ResourceList of={all} about={text.accountsWhat} create={text.newAccount} parameter="edit">
  {#snippet children(items)}
    <table class="list">
      <thead>
        <tr>
          <th>{text.account}</th>
          <th class="mid">{language.text.queues.name}</th>
          <th class="mid">{text.limits}</th>
          <th><span class="hidden">{text.workHere}</span></th>
        </tr>
      </thead>
      <tbody>
        {#each [{ name: DEFAULT_ACCOUNT, display_name: text.defaultAccount, disabled: false, limits: {} }, ...items] as one (one.name)}
          <tr>
            <td class="number lead">
              {#if one.name === DEFAULT_ACCOUNT}
                {one.name}
              {:else}
                <button class="row-link" onclick={() => router.set({ edit: one.name })}>
                  {one.name}
                </button>
              {/if}
              <span class="narrow small muted cut">{one.display_name}</span>
            </td>
            <td class="grow cut mid">
              {one.display_name}
              {#if one.disabled}<span class="tag bad">{text.disabled}</span>{/if}
            </td>
            <td class="small muted mid limits">
              {limits(one.limits ?? {})}
            </td>
            <td class="right">
              {#if one.name === present}
                <span class="tag">{text.youAreHere}</span>
              {:else}
                <button class="button small" onclick={() => session.enter(one.name)}>
                  {text.workHere}
                </button>
              {/if}
            </td>
          </tr>
        {/each}
      </tbody>
    </table>
  {/snippet}
  {#snippet editor(account, onclose)}<EditAccount {account} {onclose} />{/snippet}
</ResourceList>

<style>
  table.list td.limits {
    min-width: 240px;
    padding-block: 7px;
    white-space: normal;
  }

  /* Above the link that covers its row. */
  td .button {
    position: relative;
    z-index: 1;
  }
</style>
