<script lang="ts">
  // What a subscription and an admission have in common: a rollout, the routing and its versions.
  import { untrack, type Snippet } from 'svelte'

  import { language } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { routes, type Target } from '../../pipeline'
  import type { Right } from '../../rights.svelte'
  import { link } from '../../route.svelte'
  import { redoText } from '../../text/redo'
  import { routingText } from '../../text/routing'
  import type { Traits } from '../../traits'
  import Denial from '../../ui/Denial.svelte'
  import State from '../../ui/State.svelte'
  import Comparison from '../change/Comparison.svelte'
  import Redo from '../redo/Redo.svelte'
  import type { Subject } from '../redo/steps'
  import { historyOf, numberOf, replaced } from './history'
  import Outcome from './Outcome.svelte'
  import Routing from './Routing.svelte'
  import Trial from './Trial.svelte'
  import { running } from './version'
  import Versions from './Versions.svelte'

  interface Props {
    target: Target
    /** Whether `target` is being reloaded: an action on it would send an outdated version. */
    isStale: boolean
    right: Right
    /** Those of the version in force and of the one on trial. */
    traits?: Traits
    /** Beside the heading of the routing. */
    actions?: Snippet
    /** Below the routing, in its panel. */
    settings?: Snippet
    /** Between the routing and the versions. */
    children?: Snippet
  }

  let { target, isStale, right, traits, actions, settings, children }: Props = $props()

  const text = $derived(routingText())
  const revision = $derived(target.version)
  const history = live((signal) => {
    void revision
    return untrack(() => historyOf(target, signal))
  }, ONCE)
  const isSwitched = $derived(target.canary?.share_percent === 100)
  const number = $derived(numberOf(history.data, isSwitched ? 'on_trial' : 'in_force'))
  const canRedo = $derived(!!target.subscription && !target.canary && traits?.isStateful === false)
  const change = $derived(history.data?.change ?? target.resource.change)
  let redone = $state.raw<{ of: Subject; from?: string }>()

  function redoSubscription(): void {
    redone = { of: routes(target).path, from: history.data && replaced(history.data).since }
  }

  /** Only the redo of a whole change covers events that moved between its members. */
  function redoEarlier(): void {
    const number = history.data?.change?.number
    if (number) redone = { of: { change: number } }
    else redoSubscription()
  }
</script>

<div class="stack">
  <Denial {right} />
  {#if target.canary}
    <Trial {target} history={history.data} {traits} isLocked={isStale || !!right.denial} />
  {:else if history.data}
    <Outcome history={history.data} onredo={canRedo ? redoEarlier : undefined} />
  {/if}
  {#if change?.state === 'running'}<Comparison number={change.number} />{/if}
  <section class="panel" aria-labelledby="routing">
    <div class="row spread wrap">
      <div class="row">
        <h2 id="routing">{text.routing}</h2>
        {#if number}<span class="tag">{text.version(number)}</span>{/if}
        {#if change}<a class="small link" href={link(['changes', String(change.number)])}>
            {language.text.overview.change.title(change.number)}
          </a>{/if}
      </div>
      {#if canRedo}
        <button
          class="button small"
          disabled={!history.data && !history.problem}
          onclick={redoSubscription}
        >
          {redoText().open}
        </button>
      {/if}
      {@render actions?.()}
    </div>
    <Routing routing={running(target)} />
    {#if settings}<div class="settings">{@render settings()}</div>{/if}
  </section>
  {@render children?.()}
  <section class="panel" aria-labelledby="versions">
    <h2 id="versions">{text.versions.title}</h2>
    <State of={history} height={60}>
      {#snippet children(found)}
        <Versions {target} history={found} isLocked={isStale || !!right.denial} />
      {/snippet}
    </State>
  </section>
</div>

{#if redone}<Redo {...redone} {revision} onclose={() => (redone = undefined)} />{/if}

<style>
  .stack,
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 16px;
  }

  section {
    gap: 12px;
    padding: 14px 18px 16px;
  }

  .settings {
    padding-top: 12px;
    border-top: 1px solid var(--line);
  }
</style>
