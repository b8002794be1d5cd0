<script lang="ts">
  // The versions that subscriptions and admissions run, with the actions that change them.
  import { call } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language } from '../../language.svelte'
  import { draftOf, label, routes, stages, type Target } from '../../pipeline'
  import { link } from '../../route.svelte'
  import { told } from '../../told.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import { COMPILING } from './catalog'
  import Deploy from './Deploy.svelte'
  import History from './History.svelte'
  import Redo from './Redo.svelte'
  import Score from './Score.svelte'

  interface Props {
    targets: Target[]
    /** Whether `targets` is being reloaded: an action on it would send an outdated version. */
    isStale: boolean
    /** Replaces the link to the target, on the target's own page. */
    heading?: string
    /** The plugin version that is looked at: the first choice for a deployment. */
    chosen?: { name: string; version: string }
  }

  let { targets, isStale, heading, chosen }: Props = $props()

  const text = $derived(language.text.plugins)
  const deed = new Deed()
  let deployed = $state.raw<Target>()
  let redone = $state.raw<Target>()

  const proposed = (target: Target) =>
    target.stages.map((one) => draftOf(one.name === chosen?.name ? { ...one, ...chosen } : one))

  async function end(target: Target, action: 'promote' | 'rollback') {
    const { base, path } = routes(target)
    const isDone = await deed.run(() =>
      call('post', `${base}/deployments/{deployment}/${action}`, {
        path: { ...path, deployment: 'latest' },
        headers: { 'if-match': `"${target.version}"` },
        body: {},
        patience: COMPILING,
      }),
    )
    if (isDone) told.say(action === 'promote' ? text.promoted : text.rolledBack)
  }
</script>

{#if targets.length === 0}
  <div class="panel none">
    <h2>{text.unusedTitle}</h2>
    <p class="muted">{text.unusedWhy}</p>
  </div>
{/if}
{#if deed.problem}<Refusal problem={deed.problem} />{/if}
<div class="all">
  {#each targets as one (one.title)}
    <section class="panel">
      <div class="row spread wrap">
        <h2>
          {#if heading}{heading}{:else}<a
              href={link(['topics', one.topic].concat(one.subscription?.name ?? []))}
            >
              {one.title}
            </a>{/if}
        </h2>
        <div class="row wrap">
          {#if one.canary?.migrates}
            <button disabled={isStale} class="button" onclick={() => end(one, 'rollback')}>
              {text.endMigration}
            </button>
          {:else if one.canary}
            <button disabled={isStale} class="button" onclick={() => end(one, 'rollback')}>
              {text.endCanary}
            </button>
            <button disabled={isStale} class="button main" onclick={() => end(one, 'promote')}>
              {text.promote}
            </button>
          {:else}
            {#if one.subscription}<button
                disabled={isStale}
                class="button"
                onclick={() => (redone = one)}
              >
                {text.redo}
              </button>{/if}
            <button disabled={isStale} class="button" onclick={() => (deployed = one)}>
              {text.deploy}
            </button>
          {/if}
        </div>
      </div>
      <div class="share" aria-hidden="true">
        <i class="present" style:flex-grow={100 - (one.canary?.share_percent ?? 0)}></i>
        {#if one.canary}<i class="canary" style:flex-grow={one.canary.share_percent}></i>{/if}
      </div>
      <div class="row wrap small">
        <span class="row"><i class="dot present"></i>{label(one.stages) || text.noPlugin}</span>
        <span class="muted number">{100 - (one.canary?.share_percent ?? 0)} %</span>
        {#if one.canary}
          <span class="row">
            <i class="dot canary"></i>{one.canary.migrates
              ? text.migratesNow
              : one.canary.share_percent
                ? text.canary
                : text.shadow}
            {label(stages(one.canary)) || text.noPlugin}
          </span>
          <span class="muted number">{one.canary.share_percent} %</span>
        {/if}
      </div>
      {#if one.canary && !one.canary.migrates}<Score target={one} />{/if}
      <History target={one} />
    </section>
  {/each}
</div>

{#if deployed}
  <Deploy target={deployed} proposed={proposed(deployed)} onclose={() => (deployed = undefined)} />
{:else if redone}
  <Redo target={redone} proposed={proposed(redone)} onclose={() => (redone = undefined)} />
{/if}

<style>
  .none {
    display: grid;
    justify-items: center;
    gap: 8px;
    padding: 56px 20px;
    text-align: center;
  }

  .all {
    display: grid;
    gap: 16px;
  }

  section {
    display: grid;
    gap: 12px;
    padding: 14px 18px 16px;
  }

  h2 a:hover {
    color: var(--accent);
  }

  .share {
    display: flex;
    gap: 2px;
    height: 6px;
    overflow: hidden;
    border-radius: 3px;
  }

  .present {
    background: var(--accent);
  }

  .canary {
    background: var(--warn);
  }

  .dot {
    width: 8px;
    height: 8px;
    border-radius: 2px;
  }

  .small {
    gap: 4px 12px;
  }
</style>
