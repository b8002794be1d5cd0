<script lang="ts">
  // A rollout while it runs: its step, its guard, and the actions that widen or end it.
  import { untrack } from 'svelte'

  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import Viewer from '../../editor/Viewer.svelte'
  import { live } from '../../live.svelte'
  import { routes, type Target } from '../../pipeline'
  import { changesText } from '../../text/changes'
  import { routingText } from '../../text/routing'
  import { told } from '../../told.svelte'
  import type { Traits } from '../../traits'
  import Dialog from '../../ui/Dialog.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import State from '../../ui/State.svelte'
  import { COMPILING, permissions } from '../plugin/catalog'
  import Guard from './Guard.svelte'
  import { numberOf, type History } from './history'
  import Steps from './Steps.svelte'
  import { describe, established, onTrial } from './version'

  interface Props {
    target: Target
    history?: History
    traits?: Traits
    isLocked: boolean
  }

  let { target, history, traits, isLocked }: Props = $props()

  /** The shares to which a trial without steps can be widened. */
  const SHARES = [10, 50, 100]

  const all = $derived(routingText())
  const text = $derived(all.trial)
  const canary = $derived(target.canary!)
  const share = $derived(canary.share_percent)
  const [old, tried] = $derived([numberOf(history, 'in_force'), numberOf(history, 'on_trial')])
  const origin = $derived(history?.versions.find((one) => one.number === tried)?.origin)
  const steps = $derived(
    canary.steps?.length ? canary.steps : SHARES.filter((step) => step > share),
  )
  const wider = $derived(steps.find((step) => step > share))
  const change = $derived(
    target.resource.change?.state === 'running' ? target.resource.change.number : undefined,
  )

  const revision = $derived(target.version)
  const latest = live(async (signal) => {
    void revision
    const { base, path } = untrack(() => routes(target))
    const options = { path: { ...path, deployment: 'latest' }, signal }
    const deployment = await call('get', `${base}/deployments/{deployment}`, options)
    if (!change) return { trial: deployment, since: deployment.at }

    // A change has one guard for all members, but only those who may read all of them see it.
    const whole = call('get', '/v1/changes/{change}', { path: { change }, signal })
    return { trial: await whole.catch(() => deployment), since: deployment.at }
  })

  const deed = new Deed()
  const ending = new Deed()
  const isDisabled = $derived(isLocked || deed.isBusy)
  let asked = $state<'promote' | 'rollback'>()

  const request = (body: object) => ({
    headers: { 'if-match': `"${target.version}"` },
    body,
    patience: COMPILING,
  })

  async function end(action: 'promote' | 'rollback') {
    const { base, path } = routes(target)
    const message = action === 'promote' ? text.promoted : text.stopped
    const options = { path: { ...path, deployment: 'latest' }, ...request({}) }
    await call('post', `${base}/deployments/{deployment}/${action}`, options)
    told.say(message)
  }

  async function widen(share_percent: number) {
    const [{ base, path }, { plugins, to }] = [routes(target), onTrial(target)!]
    // A shadow has no fallback. The other terms of the trial stay.
    const fallback = share === 0 && traits?.isStateful === false ? true : undefined
    const options = request({})
    // The start of the trial needed consent to the same permissions.
    const accept = await permissions(target, plugins, to)
    const body = { plugins, mode: 'canary', share_percent, fallback, accept }
    await call('post', `${base}/deployments`, { ...options, path, body })
    told.say(routingText().trial.widened(share_percent))
  }
</script>

<section class="panel" aria-labelledby="rollout">
  <div class="row spread wrap">
    <div>
      <h2 id="rollout">{text.title(tried)}</h2>
      <p class="small muted">
        {canary.migrates ? text.migrates : text.share(share)}
        {#if canary.fallback}{text.fallback}{/if}
        {#if change}{changesText().whole(change)}{/if}
      </p>
      <p class="small">{[origin?.by, origin?.reason].filter(Boolean).join(': ')}</p>
    </div>
    <div class="row wrap">
      <button class="button danger" disabled={isDisabled} onclick={() => (asked = 'rollback')}>
        {text.stop}
      </button>
      {#if !canary.migrates}
        {#if wider}
          <button class="button" disabled={isDisabled} onclick={() => deed.run(() => widen(wider))}>
            {text.widen(wider)}
          </button>
        {/if}
        <button class="button" disabled={isDisabled} onclick={() => (asked = 'promote')}>
          {text.promote}
        </button>
      {/if}
    </div>
  </div>
  {#if deed.problem}<Refusal problem={deed.problem} />{/if}
  {#if !canary.migrates}
    <Steps {share} {steps} />
    <State of={latest} height={90}>
      {#snippet children({ trial, since })}
        <div class="guard">
          {#if trial.state === 'running'}
            <Guard {trial} {since} hasTimers={!!traits?.hasTimers} />
          {/if}
        </div>
      {/snippet}
    </State>
  {/if}
  <Viewer
    original={describe(established(target))}
    text={describe(onTrial(target)!)}
    label={all.difference(old, tried)}
  />
</section>

{#if asked}
  {const isStop = $derived(asked === 'rollback')}
  <Dialog
    title={isStop ? text.stopTitle : text.promoteTitle}
    submit={isStop ? text.stop : text.promote}
    deed={ending}
    isDanger={isStop}
    onclose={() => (asked = undefined)}
    onsubmit={() => ending.run(() => end(asked!))}
  >
    <p>
      {isStop ? text.stopWhy(old, tried) : text.promoteWhy(tried)}
      {#if change}{changesText().whole(change)}{/if}
    </p>
  </Dialog>
{/if}

<style>
  section,
  .guard {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 14px;
  }

  section {
    padding: 14px 18px 18px;
    border-color: var(--accent);
    overflow-wrap: anywhere;
  }
</style>
