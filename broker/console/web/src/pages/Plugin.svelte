<script lang="ts">
  import { call } from '../api/client'
  import { bytes, language, time } from '../language.svelte'
  import { live, SELDOM } from '../live.svelte'
  import { uses } from '../pipeline'
  import { open, router } from '../route.svelte'
  import { pluginText } from '../text/plugins'
  import Confirm from '../ui/Confirm.svelte'
  import Facts from '../ui/Facts.svelte'
  import Icon from '../ui/Icon.svelte'
  import Json from '../ui/Json.svelte'
  import State from '../ui/State.svelte'
  import Tabs from '../ui/Tabs.svelte'
  import Title from '../ui/Title.svelte'
  import Activity from './plugin/Activity.svelte'
  import { targets, withDeclared } from './plugin/catalog'
  import Log from './plugin/Log.svelte'
  import Sheet from './plugin/Sheet.svelte'
  import Try from './plugin/Try.svelte'
  import Upload from './plugin/Upload.svelte'
  import Uses from './plugin/Uses.svelte'

  let { name }: { name: string; more: string } = $props()

  const text = $derived(pluginText())
  const shown = live(
    (signal) => call('get', '/v1/plugins/{plugin}', { path: { plugin: name }, signal }),
    SELDOM,
  )
  const feeds = live(targets, SELDOM)
  const own = $derived(feeds.data?.filter((one) => uses(one, name)))

  const tab = $derived(router.now.query.get('tab') ?? 'deployments')
  const wanted = $derived(router.now.query.get('version'))
  let asked = $state<'' | 'upload' | 'delete'>('')

  async function remove(version: string) {
    const path = { plugin: name, version }
    await call('delete', '/v1/plugins/{plugin}/versions/{version}', { path })
    if (shown.data?.versions.length === 1) open(['plugins'])
    else router.set({ version: '' })
    return language.text.queues.deleted(`${name}@${version}`)
  }

  /** What the configuration can say, by its schema. */
  function fields(schema: unknown): [string, string][] {
    const known = schema as { properties?: Record<string, { description?: string }> } | undefined
    const all = Object.entries(known?.properties ?? {})
    return all.map(([name, { description }]) => [name, description ?? ''])
  }
</script>

<State of={shown} height={400}>
  {#snippet children(plugin)}
    {const version = $derived(
      plugin.versions.find((one) => one.version === wanted) ?? plugin.versions.at(-1)!,
    )}
    <Title section="plugins" {name}>
      <select
        aria-label={text.version}
        value={version.version}
        onchange={(event) => router.set({ version: event.currentTarget.value })}
      >
        {#each plugin.versions.toReversed() as one (one.version)}<option value={one.version}>
            {withDeclared(one.version, one.declared_version)}
          </option>{/each}
      </select>
      <button class="button main" onclick={() => (asked = 'upload')}>
        <Icon name="plus" size={14} />{text.upload}
      </button>
    </Title>
    <Tabs
      tabs={[
        ['deployments', text.deployments],
        ['about', text.about],
        ['try', text.try],
        ['log', text.log],
      ]}
      keep="version"
    />
    {#key version.version}
      {#if tab === 'about'}
        <div class="columns">
          <section class="panel sheet">
            <h2>{text.may}</h2>
            <Sheet component={version} />
            <Facts
              facts={[
                [text.version, withDeclared(version.version, version.declared_version)],
                [text.stored, version.is_stored ? time(version.uploaded_at) : text.notStored],
                [language.text.queues.bytes, bytes(version.bytes)],
                [text.digest, version.digest],
              ]}
            />
            {#if version.is_stored}<div>
                <button class="button small danger" onclick={() => (asked = 'delete')}>
                  {text.delete}
                </button>
              </div>{/if}
          </section>
          <section class="panel sheet">
            <h2>{text.schema}</h2>
            <Facts facts={fields(version.config_schema)} />
            <details>
              <summary class="small muted">JSON Schema</summary>
              <Json value={version.config_schema} />
            </details>
          </section>
        </div>
      {:else if tab === 'try' && own}
        {const user = $derived(
          own.find((one) =>
            one.stages.some((stage) => stage.name === name && stage.version === version.version),
          ) ?? own.find((one) => one.stages.some((stage) => stage.name === name)),
        )}
        <Try plugin={name} {version} {user} />
      {:else if tab === 'log'}
        <Log plugin={name} version={version.version} />
      {:else if own}
        {#if own.length > 0}<Activity {name} targets={own} />{/if}
        <Uses targets={own} plugin={`${name}@${version.version}`} />
      {/if}
    {/key}
    {#if asked === 'delete'}
      <Confirm
        title={text.delete}
        why={text.deleteWhy}
        name={`${name}@${version.version}`}
        submit={language.text.actions.remove}
        run={() => remove(version.version)}
        onclose={() => (asked = '')}
      />
    {/if}
  {/snippet}
</State>

{#if asked === 'upload'}<Upload plugin={name} onclose={() => (asked = '')} />{/if}

<style>
  select {
    width: auto;
  }

  .columns {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(380px, 100%), 1fr));
    gap: var(--gap);
    align-items: start;
  }

  .sheet {
    display: grid;
    gap: 16px;
    padding: 16px 18px 18px;
  }
</style>
