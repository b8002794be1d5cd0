<script lang="ts" module>
  import { RoutingDraft } from './draft.svelte'

  /** The drafts that were left unfinished, so that a look at another page does not lose them. */
  const unfinished = new Map<string, RoutingDraft>()
</script>

<script lang="ts">
  // A change of routing: the form, its results on events, its backtest and its rollout.
  import { untrack } from 'svelte'

  import { call, stringify, type Problem } from '../../api/client'
  import { merge } from '../../api/merge'
  import { language, whole } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { routes, type Target } from '../../pipeline'
  import Project from '../../project/Project.svelte'
  import { Rehearsal } from '../../rehearsal.svelte'
  import { rightTo } from '../../rights.svelte'
  import { session } from '../../session.svelte'
  import { changesText } from '../../text/changes'
  import { routingText } from '../../text/routing'
  import Refusal from '../../ui/Refusal.svelte'
  import Impact from '../change/Impact.svelte'
  import { COMPILING, pause } from '../plugin/catalog'
  import Printed from '../plugin/Printed.svelte'
  import { faultsOf, isSameRouting, requestOf } from './draft.svelte'
  import Examples from './Examples.svelte'
  import Form from './Form.svelte'
  import Report, { type Group } from './Report.svelte'
  import { review, type Review } from './review'
  import Start from './Start.svelte'
  import {
    describe,
    established,
    fieldsOf,
    onTrial,
    pageOf,
    projectKey,
    putOf,
    running,
    type Routing,
  } from './version'
  import { Wish } from './wish.svelte'
  import Viewer from '../../editor/Viewer.svelte'

  let { target, start }: { target: Target; start?: Routing } = $props()

  const EXAMPLES_MAX = 5

  const all = $derived(routingText())
  const text = $derived(all.change)
  const right = rightTo(() => putOf(target))
  const current = $derived(running(target))

  /** The version that the user has seen. Another one may be deployed while this page is open. */
  let seen = $state.raw(untrack(() => current))
  const key = untrack(() => stringify([session.account, target.title, seen, start]))
  let draft = $state.raw(unfinished.get(key) ?? new RoutingDraft(untrack(() => start ?? seen)))
  $effect(() => void unfinished.set(key, draft))

  const routing = $derived(draft.isComplete ? draft.routing : undefined)
  const changed = $derived(routing && !isSameRouting(routing, current) ? routing : undefined)
  /** What the results depend on. Unlike `target`, it does not change with each poll. */
  const input = $derived(routing && stringify([routing, current]))

  const wish = new Wish()
  const isOnTrial = $derived(!!target.canary || target.resource.change?.state === 'running')
  const reviewed = new Rehearsal<Review>(
    () => changed && input + stringify(wish.request),
    async (show, signal) => show(await review(target, changed!, wish, signal)),
  )

  let group = $state.raw<Group>()
  let pane = $state<HTMLElement>()
  /** The newest event of the preview. It stays, so that the events do not change while typing. */
  let last: number | undefined
  let refreshes = $state(0)

  const preview = live(async (signal) => {
    const [asked, sequences] = [input, group?.examples.slice(0, EXAMPLES_MAX), refreshes]
    if (!asked) return undefined
    await pause(signal)
    const { base, path } = routes(target)
    const version = requestOf(routing!, [established(target), onTrial(target) ?? current])
    const ranges = sequences?.map((at) => ({ from_sequence: at, to_sequence: at }))
    const options = { path, signal, isQuestion: true, isExact: true, patience: COMPILING }
    const ask = (range: object) =>
      call('post', `${base}/preview`, { ...options, body: { ...version, ...range } })
    try {
      const pages = await Promise.all((ranges ?? [{ to_sequence: last }]).map(ask))
      if (!ranges) last ??= pages[0]!.items[0]?.sequence
      const { examined, printed } = pages[0]!
      return { asked, items: pages.flatMap((page) => page.items), examined, printed }
    } catch (problem) {
      return { asked, problem: problem as Problem }
    }
  }, ONCE)

  /** The last events that had results. They stay in view, dimmed, while the input has an error. */
  let items = $state.raw<NonNullable<typeof preview.data>['items']>()
  $effect(() => {
    if (preview.data?.items) items = preview.data.items
  })

  const isCurrent = $derived(!!input && preview.data?.asked === input)
  const previewProblem = $derived(isCurrent ? preview.data?.problem : undefined)
  const hasNoEvents = $derived(!items && preview.data?.problem?.code === 'event_not_kept')
  let hasSamples = $state(false)
  $effect(() => {
    if (hasNoEvents || items) hasSamples = hasNoEvents
  })
  const faults = $derived.by(() => {
    const early = faultsOf(previewProblem)
    return early.isPlaced ? early : faultsOf(reviewed.problem)
  })

  /** The form's version already runs, as after a request whose response was lost. */
  const isDeployed = $derived(!!routing && !changed)
  const isOvertaken = $derived(!target.canary && !isSameRouting(current, seen) && !isDeployed)
  const obstacle = $derived.by(() => {
    if (isOnTrial) return text.trialOpen
    if (isOvertaken) return text.overtaken
    if (!routing || faults.isPlaced) return text.incomplete
    if (!changed) return text.unchanged
    return reviewed.problem?.status === 422 ? text.incomplete : undefined
  })

  function showExamples(chosen?: Group) {
    group = chosen
    if (!chosen) [last, refreshes] = [undefined, refreshes + 1]
    else pane?.focus()
  }

  function discard() {
    seen = current
    draft = new RoutingDraft(current)
    group = undefined
  }

  function leave() {
    unfinished.delete(key)
    location.hash = pageOf(target)
  }
</script>

<div class="notes">
  <Project
    {...projectKey(target)}
    resource={merge(target.resource, fieldsOf(target, routing ?? current)) as Target['resource']}
  />
  {#if isOnTrial}
    <p class="notice">{text.trialOpen} <a href={pageOf(target)}>{text.showTrial}</a></p>
  {:else if isOvertaken}
    <div class="notice" role="alert">
      <p>{text.overtaken}</p>
      <Viewer original={describe(seen)} text={describe(current)} label={text.meanwhile} />
      <div class="row wrap">
        <button class="button small" onclick={discard}>{text.takeTheirs}</button>
        <button class="button small" onclick={() => (seen = current)}>{text.keepMine}</button>
      </div>
    </div>
  {/if}
</div>

<div class="bench">
  <section class="panel" aria-labelledby="new-version">
    <div class="row spread">
      <h2 id="new-version">{text.newVersion}</h2>
      {#if changed || !routing}
        <button class="link small" onclick={discard}>{text.discard}</button>
      {/if}
    </div>
    <Form {target} {draft} {faults} {hasSamples} />
  </section>

  <div class="outcome">
    <section class="panel" aria-labelledby="events" tabindex="-1" bind:this={pane}>
      <div class="row spread">
        <h2 id="events" class="cut">{group ? text.examplesOf(group.title) : text.recent}</h2>
        <button class="link small number" onclick={() => showExamples()}>
          {group ? text.recent : text.refresh}
        </button>
      </div>
      {#if previewProblem?.code === 'event_not_kept'}
        <p class="muted">{hasNoEvents ? text.noEvents : text.eventsGone}</p>
      {:else if previewProblem?.code === 'conflicting_settings' && !faults.isPlaced}
        <p class="muted">{text.noPreview(previewProblem.message)}</p>
      {:else if previewProblem && !faults.isPlaced}
        <Refusal problem={previewProblem} />
      {:else if items?.length}
        <div class={['results', { outdated: !isCurrent || previewProblem }]} aria-busy={!isCurrent}>
          <Examples {items} isAdmission={!target.subscription} />
          <Printed printed={preview.data?.printed} />
        </div>
        {#if reviewed.value?.isStateful}<p class="small muted">{text.alone}</p>{/if}
      {:else if items}
        <p class="muted">{text.noMatch(whole(preview.data?.examined ?? 0))}</p>
      {:else}
        <p class="muted">{routing && !previewProblem ? text.running : text.incomplete}</p>
      {/if}
    </section>

    <section class="panel" aria-labelledby="backtest">
      <h2 id="backtest">{all.backtest.title}</h2>
      {#if !changed || faults.isPlaced}
        <p class="muted small">{all.backtest.what}</p>
      {:else if reviewed.problem}
        <Refusal problem={reviewed.problem} />
      {:else if !reviewed.value}
        <p class="muted small" role="status">{changesText().impact.comparing}</p>
      {:else if !reviewed.value.verdict}
        <p class="warn small">{all.backtest.notChecked}</p>
      {:else}
        {const { impact, members } = $derived(reviewed.value.verdict)}
        {const report = $derived(members[0]?.report)}
        <Impact {impact} />
        {#if report}
          <Report
            {report}
            stated={impact.unknown}
            isAdmission={!target.subscription}
            chosen={group}
            onchoose={showExamples}
          />
        {/if}
      {/if}
      {#if changed && !faults.isPlaced && (reviewed.problem || reviewed.isDone)}
        <button class="link small again" onclick={() => reviewed.repeat()}>
          {reviewed.problem ? language.text.state.again : all.backtest.again}
        </button>
      {/if}
    </section>
  </div>

  <section class="panel" aria-labelledby="start">
    <h2 id="start">{all.start.title}</h2>
    <Start
      {target}
      routing={changed}
      review={reviewed.value}
      {wish}
      {obstacle}
      {right}
      onstarted={leave}
    />
  </section>
</div>

<style>
  .notes,
  .notice,
  .results,
  .bench,
  .outcome,
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    align-content: start;
    gap: 12px;
  }

  .notes:has(> :global(*)) {
    margin-bottom: 16px;
  }

  .notice {
    padding: 12px 18px;
    background: var(--warn-tint);
    border-radius: 10px;
  }

  p.notice {
    display: block;
  }

  .notice a {
    text-decoration: underline;
  }

  .bench,
  .outcome {
    gap: 16px;
    align-items: start;
  }

  section {
    padding: 14px 18px 16px;
    outline: none;
    overflow-wrap: anywhere;
  }

  .outdated {
    opacity: 0.45;
    /* A result that arrives at once never flashes. */
    transition: opacity 0.15s 0.4s;
  }

  .again {
    justify-self: start;
  }

  @media (min-width: 1100px) {
    .bench {
      grid-template: auto 1fr / repeat(2, minmax(0, 1fr));
    }

    .outcome {
      grid-area: 1 / 2 / 3;
    }
  }
</style>
