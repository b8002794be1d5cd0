<script lang="ts">
  // Runs a version on an event by hand. Nothing is delivered.
  import { call, indented, parse, RawJson, type Schemas } from '../../api/client'
  import Editor from '../../editor/Editor.svelte'
  import { jsonFaults } from '../../editor/marks'
  import { destinations as placesOf } from '../../figures'
  import { language, whole } from '../../language.svelte'
  import { pinsOf, type Target } from '../../pipeline'
  import { Preview } from '../../preview.svelte'
  import { pluginText } from '../../text/plugins'
  import { verdictText } from '../../text/verdicts'
  import Compose, { event, isJson, newDraft } from '../../ui/Compose.svelte'
  import Field from '../../ui/Field.svelte'
  import Json from '../../ui/Json.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import Pins from '../lookup/Pins.svelte'
  import { COMPILING } from './catalog'
  import Printed from './Printed.svelte'

  interface Props {
    plugin: string
    version: Schemas['PluginVersion']
    /** A subscription that uses the plugin: the trial starts with its configuration and pins. */
    user?: Target
  }

  let { plugin, version, user }: Props = $props()

  const text = $derived(pluginText())
  const stages = $derived(user?.stages.filter((one) => one.name === plugin) ?? [])
  const stage = $derived(stages.find((one) => one.version === version.version) ?? stages[0])
  // The broker refuses pins for a version that cannot use them.
  const canPin = $derived(
    version.imports.some((name) => name.startsWith('millrace:plugin/lookups')),
  )
  const pinning = $derived(canPin ? stage : undefined)
  const trial = new Preview<Schemas['TrialResult'] & { printed?: Schemas['Printed'] }>(() => [
    draft,
    config,
    destinations,
    pinning?.lookups,
  ])
  let draft = $state(newDraft())
  // svelte-ignore state_referenced_locally
  let config = $state(indented(stage?.config ?? {}))
  // svelte-ignore state_referenced_locally
  const named = user?.subscription
    ? placesOf(user.subscription.to).map((one) => one.as ?? one.queue ?? one.topic)
    : []
  // svelte-ignore state_referenced_locally
  const known = version.destinations.map((one) => one.name)
  let destinations = $state([...new Set([...known, ...named])].join(', '))
  const result = $derived(trial.value)

  async function run(submitted: SubmitEvent) {
    submitted.preventDefault()
    const body = {
      config: parse(config),
      lookups: pinning?.lookups,
      destinations: destinations.split(/[\s,]+/).filter(Boolean),
      cases: [{ event: new RawJson(event(draft)) }],
    }
    const path = { plugin, version: version.version }
    await trial.run(async () => {
      const told = await call('post', '/v1/plugins/{plugin}/versions/{version}/try', {
        path,
        body,
        isQuestion: true,
        isExact: true,
        patience: COMPILING,
      })
      return { ...told.results[0]!, printed: told.printed }
    })
  }
</script>

<form class="columns" onsubmit={run}>
  <section class="panel">
    <Compose bind:draft />
    <Editor
      bind:value={config}
      label={language.text.topics.pluginConfig}
      faults={jsonFaults(config)}
    />
    <Pins pins={pinsOf([pinning])} />
    {#if version.world !== 'filter'}
      <Field label={text.destinations}>
        <input bind:value={destinations} autocomplete="off" spellcheck="false" />
      </Field>
    {/if}
    <div>
      <button class="button main" disabled={trial.isBusy || !isJson(config)}>{text.run}</button>
    </div>
  </section>
  <section class="panel" aria-live="polite">
    <h2>{text.answer}</h2>
    {#if trial.problem}
      <Refusal problem={trial.problem} />
    {:else if result}
      <Json value={result.answer} />
      {#if result.alone}
        <p class="warn">{text.impure}</p>
        <Json value={result.alone} />
      {/if}
      <Printed printed={result.printed} />
      <p class="small muted">{verdictText().fuel(whole(result.fuel))}</p>
    {:else}
      <p class="muted">{trial.isOutdated ? language.text.state.inputChanged : text.tryWhat}</p>
    {/if}
  </section>
</form>

<style>
  .columns {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(380px, 100%), 1fr));
    gap: var(--gap);
    align-items: start;
  }

  section {
    display: grid;
    gap: 16px;
    padding: 16px 18px 18px;
  }
</style>
