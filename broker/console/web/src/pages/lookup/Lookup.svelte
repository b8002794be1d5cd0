<script lang="ts">
  // The versions of a lookup, and who pins each. A table's shape is read only on request.
  import { call, type Schemas } from '../../api/client'
  import { bytes, duration, language, time, whole } from '../../language.svelte'
  import { attention } from '../../live.svelte'
  import { link, lookupLink, router } from '../../route.svelte'
  import { lookupsText } from '../../text/lookups'
  import { pluginText } from '../../text/plugins'
  import Confirm from '../../ui/Confirm.svelte'
  import Shape from './Shape.svelte'

  let { lookup, isAlone }: { lookup: Schemas['Lookup']; isAlone: boolean } = $props()

  const text = $derived(lookupsText())
  const plugins = $derived(pluginText())
  let versionToDelete = $state('')
  let described = $state('')

  function describe({ topic, subscription, link: linkName }: Schemas['LookupUser']) {
    if (linkName) return { title: `${linkName} (${text.link})`, href: link(['links', linkName]) }
    if (subscription) {
      return { title: `${topic} / ${subscription}`, href: link(['topics', topic, subscription]) }
    }

    const href = link(['topics', topic], { tab: 'admission' })
    return { title: `${topic} (${text.admission})`, href }
  }

  async function remove() {
    const { name, versions } = lookup
    const path = { lookup: name, version: versionToDelete }
    await call('delete', '/v1/lookups/{lookup}/versions/{version}', { path })

    if (versions.length === 1) router.set({ lookup: '' })
    return language.text.queues.deleted(`${name}@${path.version}`)
  }
</script>

<section class="panel" aria-label={lookup.name}>
  <header class="row wrap">
    <h2 class="cut">
      {#if isAlone}{lookup.name}
      {:else}<a class="link" href={lookupLink(lookup.name)}>{lookup.name}</a>{/if}
    </h2>
    <span class="tag">{lookup.is_secret ? text.secret : text.table}</span>
    {#if lookup.hidden_users}
      <span class="small muted">{text.moreUses(lookup.hidden_users)}</span>
    {/if}
  </header>
  <table class="list">
    <thead>
      <tr>
        <th>{plugins.version}</th>
        <th class="right figure">{text.rows}</th>
        <th class="right figure mid">{language.text.queues.bytes}</th>
        <th class="right figure mid">{text.age}</th>
        <th>{plugins.usedBy}</th>
      </tr>
    </thead>
    <tbody>
      {#each lookup.versions as stored (stored.version)}
        {const { version, uploaded_at } = $derived(stored)}
        <tr>
          <td>
            <div class="row wrap">
              <code>{version}</code>
              {#if stored.is_pinned}<span class="tag accent">{text.pinned}</span>{/if}
              {#if !stored.is_readable}<span class="tag bad">{text.unreadable}</span>{/if}
              {#if !lookup.is_secret}
                <button
                  class="button small"
                  aria-expanded={described === version}
                  onclick={() => (described = described === version ? '' : version)}
                >
                  {text.shape}
                </button>
              {/if}
            </div>
          </td>
          <td class="right">{whole(stored.rows)}</td>
          <td class="right mid">{bytes(stored.bytes)}</td>
          <td class="right mid" title={time(uploaded_at)}>
            {duration(Math.max(0, attention.now - Date.parse(uploaded_at)) / 1_000)}
          </td>
          <td>
            {#each lookup.users.filter((user) => user.version === version) as user, at (at)}
              {const { title, href } = $derived(describe(user))}
              <div>
                <a class="link" {href}>{title}</a>
                <span class={['tag', { warn: user.role === 'trial' }]}>
                  {text.roles[user.role]}
                </span>
              </div>
            {/each}
            {#if !stored.is_pinned}
              <div class="row spread wrap">
                <span class="muted">{plugins.unused}</span>
                <button class="button small danger" onclick={() => (versionToDelete = version)}>
                  {language.text.actions.remove}
                </button>
              </div>
            {/if}
          </td>
        </tr>
        {#if described === version}
          <tr><td colspan="5"><Shape lookup={lookup.name} {version} /></td></tr>
        {/if}
      {/each}
    </tbody>
  </table>
</section>

{#if versionToDelete}
  <Confirm
    title={plugins.delete}
    why={text.deleteWhy}
    name={`${lookup.name}@${versionToDelete}`}
    submit={language.text.actions.remove}
    run={remove}
    onclose={() => (versionToDelete = '')}
  />
{/if}

<style>
  section {
    margin-bottom: 16px;
  }

  header {
    padding: 12px 16px 0;
  }

  /* The columns of all lookups line up. */
  table {
    table-layout: fixed;
  }

  .figure {
    width: 90px;
  }

  table.list td:not(.right) {
    padding-block: 6px;
    line-height: 24px;
    white-space: normal;
    overflow-wrap: anywhere;
  }
</style>
