<script lang="ts">
  // The subscriptions and admissions that run a plugin, each with the way to another version.
  import { language } from '../../language.svelte'
  import { bareRule, label, pinsOf, stages, type Target } from '../../pipeline'
  import { pluginText } from '../../text/plugins'
  import Pins from '../lookup/Pins.svelte'
  import { changeOf, pageOf } from '../routing/version'

  /** `plugin` is the version that the page shows, as `NAME@VERSION`. */
  let { targets, plugin }: { targets: Target[]; plugin: string } = $props()

  const text = $derived(pluginText())
</script>

<div class="panel">
  {#each targets as target (target.title)}
    {const { canary } = $derived(target)}
    <div class="row spread wrap use">
      <div>
        <a class="link" href={pageOf(target)}>{target.title}</a>
        <p class="small muted">
          {#if bareRule(target.stages) !== label(target.stages)}<code>
              {bareRule(target.stages)}
            </code> ·{/if}
          {label(target.stages) || text.noPlugin}
          {#if canary}
            <span class="tag warn">
              {language.text.overview.change.running(canary.share_percent)}
              {label(stages(canary))}
            </span>
          {/if}
        </p>
        <Pins pins={pinsOf([...target.stages, ...stages(canary)])} />
      </div>
      <a class="button" href={changeOf(target, { plugin })}>{text.deploy}</a>
    </div>
  {:else}
    <div class="none">
      <h2>{text.unusedTitle}</h2>
      <p class="muted">{text.unusedWhy}</p>
    </div>
  {/each}
</div>

<style>
  .use {
    padding: 12px 18px;
    overflow-wrap: anywhere;
  }

  .use + .use {
    border-top: 1px solid var(--line);
  }

  .none {
    display: grid;
    justify-items: center;
    gap: 8px;
    padding: 56px 20px;
    text-align: center;
  }
</style>
