<script lang="ts" module>
  import { isJq, pinsOf, type Draft } from '../../pipeline'
  import { isJson } from '../../ui/Compose.svelte'

  export const isValid = ({ version, text }: Draft) =>
    isJq(version) ? text.trim() !== '' : !text || isJson(text)
</script>

<script lang="ts">
  // Edits the plugins of a version, in the order in which they run.
  import Editor from '../../editor/Editor.svelte'
  import { jsonFaults, type Fault } from '../../editor/marks'
  import { language } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { pluginText } from '../../text/plugins'
  import Icon from '../../ui/Icon.svelte'
  import Pins from '../lookup/Pins.svelte'
  import { plugins } from './catalog'
  import Expression from './Expression.svelte'

  interface Props {
    drafts: Draft[]
    topic: string
    /** The names by which the plugins know their destinations. */
    destinations: string[]
    /** The broker's errors in each stage. */
    faults?: Fault[][]
    /** Whether each expression shows its results, on a page that has no other preview. */
    hasPreview?: boolean
  }

  let {
    drafts = $bindable(),
    topic,
    destinations,
    faults = [],
    hasPreview = true,
  }: Props = $props()

  const STAGES_MAX = 8

  const text = $derived(pluginText())
  const listed = live(plugins, ONCE)
  const versions = $derived.by(() => {
    const all = listed.data?.flatMap((one) => one.versions.map((it) => `${one.name}@${it}`)) ?? []
    return [...new Set([...all, ...drafts.map((one) => one.version)])]
  })

  /** Another version of the same plugin keeps the configuration and the pins. */
  function choose(at: number, version: string) {
    const before = drafts[at]
    const isSame = before?.version.split('@')[0] === version.split('@')[0]
    const keeps = before && isSame && isJq(before.version) === isJq(version)
    drafts[at] = keeps ? { ...before, version } : { version, text: isJq(version) ? '.' : '' }
  }

  function add(select: HTMLSelectElement) {
    choose(drafts.length, select.value)
    select.value = ''
  }
</script>

{#each drafts as draft, at (at)}
  <div class="stage">
    <div class="row">
      <span class="small muted number">{at + 1}</span>
      <select
        aria-label={text.stage(at + 1)}
        value={draft.version}
        onchange={(event) => choose(at, event.currentTarget.value)}
      >
        {#each versions as one (one)}<option>{one}</option>{/each}
      </select>
      {#if at < drafts.length - 1}
        <button
          type="button"
          class="icon-button"
          aria-label={text.moveDown}
          onclick={() => drafts.splice(at, 2, drafts[at + 1]!, draft)}
        >
          <Icon name="down" />
        </button>
      {/if}
      <button
        type="button"
        class="icon-button"
        aria-label={text.removeStage}
        onclick={() => drafts.splice(at, 1)}
      >
        <Icon name="close" />
      </button>
    </div>
    <Pins pins={pinsOf([draft.stored])} />
    {#if isJq(draft.version) && !hasPreview}
      <Editor
        bind:value={draft.text}
        label={text.expression}
        help={text.expressionHelp}
        faults={faults[at]}
      />
    {:else if isJq(draft.version)}
      <Expression
        bind:expression={draft.text}
        version={draft.version}
        stored={draft.stored}
        before={drafts.slice(0, at)}
        {topic}
        {destinations}
      />
    {:else}
      <Editor
        bind:value={draft.text}
        label={language.text.topics.pluginConfig}
        faults={[...jsonFaults(draft.text), ...(faults[at] ?? [])]}
      />
    {/if}
  </div>
{/each}
{#if drafts.length < STAGES_MAX}
  <select class="add" aria-label={text.addStage} onchange={(event) => add(event.currentTarget)}>
    <option value="">{text.addStage}…</option>
    {#each versions as one (one)}<option>{one}</option>{/each}
  </select>
{/if}

<style>
  .stage {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 12px;
    padding: 12px 14px 14px;
    border: 1px solid var(--line);
    border-radius: 10px;
  }

  .add {
    justify-self: start;
    width: auto;
    max-width: 100%;
  }
</style>
