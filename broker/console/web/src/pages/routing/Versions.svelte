<script lang="ts">
  // The kept versions, the difference between any two, and the way back to one.
  import Viewer from '../../editor/Viewer.svelte'
  import { time } from '../../language.svelte'
  import { bareRule, pinsOf, type Target } from '../../pipeline'
  import { routingText } from '../../text/routing'
  import Pins from '../lookup/Pins.svelte'
  import type { Entry, History } from './history'
  import Rollback from './Rollback.svelte'
  import { changeOf, describe } from './version'

  let { target, history, isLocked }: { target: Target; history: History; isLocked: boolean } =
    $props()

  const ROWS = 5
  const TONES = { in_force: 'accent', on_trial: 'warn', rolled_back: 'bad', replaced: '' }

  const all = $derived(routingText())
  const text = $derived(all.versions)
  const versions = $derived(history.versions)
  let isWhole = $state(false)
  let pair = $state<[number, number]>()
  let restored = $state.raw<Entry>()
  let comparison = $state<HTMLElement>()
  const [from, to] = $derived(
    (pair ?? []).map((number) => versions.find((one) => one.number === number)),
  )

  /** Compares a version with the one that it replaced. */
  function compare(entry: Entry, at: number) {
    const replaced = versions.find((one) => one.number === entry.origin?.previous_version)
    pair = [(replaced ?? versions[at + 1] ?? versions[0]!).number, entry.number]
  }

  $effect(() => {
    void pair
    comparison?.focus()
  })
</script>

<ul>
  {#each isWhole ? versions : versions.slice(0, ROWS) as entry, at (entry.number)}
    {const { number, state, origin, rollback } = $derived(entry)}
    {const since = $derived(origin?.at ?? entry.deployed_at)}
    <li aria-label={all.version(number)}>
      <div class="row wrap">
        <strong>{all.version(number)}</strong>
        <span class="tag {TONES[state]}">{text.states[state]}</span>
        {#if origin?.old_state && origin.old_state !== 'keep'}
          <span class="tag">{text.oldStates[origin.old_state]}</span>
        {/if}
        <span class="small muted">
          {[since && time(since), origin?.by].filter(Boolean).join(' · ')}
        </span>
      </div>
      <div class="row wrap small actions">
        {#if versions.length > 1}
          <button class="link" onclick={() => compare(entry, at)}>{text.compare}</button>
        {/if}
        {#if state === 'replaced' || state === 'rolled_back'}
          <a class="link" href={changeOf(target, { version: String(number) })}>{text.edit}</a>
          <button class="link" disabled={isLocked} onclick={() => (restored = entry)}>
            {text.restore}
          </button>
        {/if}
      </div>
      {#if origin?.reason}<p class="small">{origin.reason}</p>{/if}
      {#if rollback}<p class="small bad">{text.rolledBack(rollback.by, rollback.reason)}</p>{/if}
      <code class="cut muted">{bareRule(entry.plugins) || all.noStages}</code>
      <Pins pins={pinsOf(entry.plugins)} />
    </li>
  {/each}
</ul>
{#if versions.length > ROWS}
  <div class="row spread wrap small more">
    <button class="link" onclick={() => (isWhole = !isWhole)}>
      {isWhole ? text.fewer : text.all(versions.length)}
    </button>
    {#if isWhole && versions[0]!.number > versions.length}
      <span class="muted">{text.older}</span>
    {/if}
  </div>
{/if}

{#if pair && from && to}
  <div class="comparison" tabindex="-1" bind:this={comparison}>
    <div class="row wrap">
      {#each [text.from, text.to] as name, side (name)}
        <label class="row small">
          {name}
          <select bind:value={pair[side]}>
            {#each versions as { number } (number)}
              <option value={number}>{all.version(number)}</option>
            {/each}
          </select>
        </label>
      {/each}
    </div>
    <Viewer
      original={describe(from)}
      text={describe(to)}
      label={all.difference(from.number, to.number)}
    />
  </div>
{/if}

{#if restored}
  <Rollback {target} {history} version={restored} onclose={() => (restored = undefined)} />
{/if}

<style>
  li {
    display: grid;
    grid-template-columns: minmax(0, 1fr) auto;
    gap: 3px 16px;
    padding: 10px 0;
    border-top: 1px solid var(--line);
  }

  li > :is(p, code) {
    grid-column: 1 / -1;
    overflow-wrap: anywhere;
  }

  strong {
    font-weight: 600;
  }

  .actions {
    gap: 4px 16px;
  }

  .actions > * {
    padding-block: 3px;
  }

  button:disabled {
    color: var(--muted);
    cursor: default;
    text-decoration: none;
  }

  .more,
  .comparison {
    padding-top: 10px;
    border-top: 1px solid var(--line);
  }

  .more + .comparison {
    margin-top: 10px;
  }

  .comparison {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 10px;
    outline: none;
    scroll-margin-bottom: 300px;
  }

  label {
    white-space: nowrap;
  }

  @media (max-width: 700px) {
    li {
      grid-template-columns: minmax(0, 1fr);
    }

    .actions {
      order: 1;
    }
  }
</style>
