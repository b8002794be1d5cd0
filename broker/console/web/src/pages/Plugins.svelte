<script lang="ts">
  import { language } from '../language.svelte'
  import { live, SELDOM } from '../live.svelte'
  import { uses } from '../pipeline'
  import { link, router } from '../route.svelte'
  import { lookupsText } from '../text/lookups'
  import { pluginText } from '../text/plugins'
  import Icon from '../ui/Icon.svelte'
  import State from '../ui/State.svelte'
  import Tabs from '../ui/Tabs.svelte'
  import Lookups from './lookup/Lookups.svelte'
  import { plugins, targets, withDeclared } from './plugin/catalog'
  import Upload from './plugin/Upload.svelte'
  import { pageOf } from './routing/version'

  const text = $derived(pluginText())
  const all = live(plugins, SELDOM)
  const feeds = live(targets, SELDOM)
  const showsLookups = $derived(router.now.query.get('tab') === 'lookups')
  const lookup = $derived(router.now.query.get('lookup'))
  let isNew = $state(false)
</script>

<div class="row spread wrap head">
  <h1>{language.text.nav.plugins}</h1>
  {#if !showsLookups}<button class="button main" onclick={() => (isNew = true)}>
      <Icon name="plus" size={14} />{text.upload}
    </button>{/if}
</div>
<Tabs
  tabs={[
    ['plugins', language.text.nav.plugins],
    ['lookups', lookupsText().title],
  ]}
/>

{#if showsLookups}
  {#key lookup}<Lookups name={lookup} />{/key}
{:else}
  <State of={all} height={200}>
    {#snippet children(items)}
      <div class="panel">
        <table class="list">
          <thead>
            <tr>
              <th>{language.text.queues.name}</th>
              <th>{text.versions}</th>
              <th class="mid">{text.usedBy}</th>
            </tr>
          </thead>
          <tbody>
            {#each items as plugin (plugin.name)}
              {const own = $derived(feeds.data?.filter((one) => uses(one, plugin.name)) ?? [])}
              <tr>
                <td><a class="row-link" href={link(['plugins', plugin.name])}>{plugin.name}</a></td>
                <td class="grow">
                  <span class="row versions">
                    {#each plugin.versions.toReversed().slice(0, 5) as version (version)}
                      <span class="tag">
                        {withDeclared(version, plugin.declared_versions?.[version])}
                      </span>
                    {/each}
                    {#if plugin.versions.length > 5}
                      <span class="muted small">+{plugin.versions.length - 5}</span>
                    {/if}
                    {#if plugin.shipped}<span class="tag accent">{text.shipped}</span>
                      <span class="small muted cut" title={plugin.shipped}>
                        {plugin.shipped}
                      </span>{/if}
                  </span>
                </td>
                <td class="mid">
                  {#each own.slice(0, 3) as one, at (one.title)}
                    {at ? ', ' : ''}<a class="link" href={pageOf(one)}>
                      {one.title}
                    </a>
                  {:else}
                    <span class="muted">{text.unused}</span>
                  {/each}
                  {#if own.length > 3}<span class="muted">+{own.length - 3}</span>{/if}
                </td>
              </tr>
            {/each}
          </tbody>
        </table>
      </div>
    {/snippet}
  </State>
  <p class="small muted own">{text.ownWhy} <code>millrace plugin new my-router</code></p>
{/if}

{#if isNew}<Upload onclose={() => (isNew = false)} />{/if}

<style>
  .head {
    min-height: 32px;
    margin-bottom: 8px;
  }

  .panel {
    overflow: hidden;
  }

  .versions {
    overflow: hidden;
  }

  .own {
    margin-top: 14px;
  }
</style>
