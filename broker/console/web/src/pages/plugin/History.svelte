<script lang="ts">
  // The last plugins of a subscription or admission, with the way back to each.
  import { call, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { language, time } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { draftOf, label, routes, stages, type Target } from '../../pipeline'
  import { told } from '../../told.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import State from '../../ui/State.svelte'
  import { COMPILING } from './catalog'

  let { target }: { target: Target } = $props()

  const text = $derived(language.text.plugins)
  const { base, path } = $derived(routes(target))
  let isOpen = $state(false)
  const deed = new Deed()
  const all = live(async (signal) => {
    if (!isOpen) return undefined
    // A new version of the target has a longer history.
    void target.version
    return await call('get', `${base}/deployments`, { path, signal })
  }, ONCE)

  type Deployment = Schemas['Deployment']
  const deployed = (one: Deployment) => stages({ plugin: one.to, plugins: one.plugins })

  /** The configurations, which tell deployments of the same versions apart. */
  const configs = (one: Deployment) =>
    deployed(one)
      .map((stage) => draftOf(stage).text.replace(/\s+/g, ' '))
      .filter((config) => config !== '{}')
      .join(' | ')

  /** Undoes a deployment: the plugin from before it comes back. */
  async function undo(deployment: number) {
    const address = `${base}/deployments/{deployment}/rollback` as const
    const one = { ...path, deployment: String(deployment) }
    if (await deed.run(() => call('post', address, { path: one, body: {}, patience: COMPILING }))) {
      told.say(text.rolledBack)
    }
  }
</script>

<details bind:open={isOpen}>
  <summary class="small muted">{text.history}</summary>
  {#if isOpen}<State of={all} height={60}>
      {#snippet children(history)}
        {@const items = history?.items ?? []}
        <ul>
          {#each items as one, at (one.id)}
            <li class="row spread wrap small">
              <span class="row wrap">
                <span class="muted number">{time(one.at)}</span>
                {#if one.version}<b>{text.numbered(one.version)}</b>{/if}
                <span>{label(deployed(one)) || text.noPlugin}</span>
                <span class="mono muted cut config" title={configs(one)}>{configs(one)}</span>
                {#if one.config_digest}<code class="muted">{one.config_digest}</code>{/if}
                {#if one.mode === 'shadow'}<span class="tag">{text.shadow}</span>{/if}
                {#if one.mode === 'canary'}<span class="tag">
                    {text.canary}
                    {one.share_percent} %
                  </span>{/if}
                {#if one.old_state === 'reset'}<span class="tag">{text.wasReset}</span>{/if}
                {#if one.old_state === 'migrate'}<span class="tag">{text.wasMigrated}</span>{/if}
                {#if one.by}<span>{one.by}</span>{/if}
                {#if one.reason}<span class="muted">{one.reason}</span>{/if}
              </span>
              {#if at < items.length - 1 || one.follows_no_plugin}
                <button class="link" onclick={() => undo(one.id)}>{text.undo}</button>
              {/if}
            </li>
          {:else}<li class="small muted">{text.noHistory}</li>
          {/each}
        </ul>
      {/snippet}
    </State>{/if}
  {#if deed.problem}<Refusal problem={deed.problem} />{/if}
</details>

<style>
  summary {
    cursor: pointer;
  }

  ul {
    margin-top: 8px;
  }

  li {
    padding: 6px 0;
    border-top: 1px solid var(--line);
  }

  .config {
    max-width: min(320px, 60vw);
  }
</style>
