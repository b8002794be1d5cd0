<script lang="ts">
  // The filter, stages and destinations of a version, in the order in which an event meets them.
  import { destinations } from '../../figures'
  import { isScope, wayOf } from '../../filter'
  import { language } from '../../language.svelte'
  import { draftOf, label, pinsOf } from '../../pipeline'
  import { link } from '../../route.svelte'
  import { routingText } from '../../text/routing'
  import Json from '../../ui/Json.svelte'
  import Pins from '../lookup/Pins.svelte'
  import type { Routing } from './version'

  let { routing }: { routing: Routing } = $props()

  const text = $derived(routingText())
  const topics = $derived(language.text.topics)
  const filter = $derived(wayOf(routing))
</script>

<dl>
  {#if routing.to}
    <dt class="small muted">{text.filter}</dt>
    <dd>
      <span class="small">{topics.ways[filter.way]}</span>
      {#if isScope(filter.way)}<div class="code"><Json source={filter.value} /></div>
      {:else if filter.value}<code>{filter.value}</code>{/if}
    </dd>
  {/if}
  {#each routing.plugins as stage, at (at)}
    {const source = $derived(draftOf(stage).text)}
    <dt class="small muted">{text.stage(at + 1)}</dt>
    <dd>
      <a class="small link" href={link(['plugins', stage.name], { version: stage.version })}>
        {label([stage])}
      </a>
      <Pins pins={pinsOf([stage])} />
      {#if source && source !== '{}'}<div class="code"><Json {source} /></div>{/if}
    </dd>
  {:else}
    <dt class="small muted">{text.stages}</dt>
    <dd class="small">{routing.to ? text.noStages : text.noAdmission}</dd>
  {/each}
  {#if routing.to}
    <dt class="small muted">{text.destinations}</dt>
    <dd>
      {#each destinations(routing.to) as { as, queue, topic }, at (at)}
        <p class="small">
          {#if as}<code>{as}</code> <span class="muted">→</span>{/if}
          <span class="muted">{queue ? topics.queue : topics.topic}</span>
          <a href={link(queue ? ['queues', queue] : ['topics', topic!])}>{queue ?? topic}</a>
        </p>
      {/each}
    </dd>
  {/if}
</dl>

<style>
  dl {
    display: grid;
    grid-template-columns: 100px minmax(0, 1fr);
    gap: 12px 18px;
  }

  dd {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    justify-items: start;
    gap: 4px;
    overflow-wrap: anywhere;
  }

  a {
    text-decoration: underline;
    text-decoration-color: var(--edge);
    text-underline-offset: 3px;
  }

  .code {
    width: 100%;
    padding: 8px 12px;
    background: var(--ground);
    border: 1px solid var(--line);
    border-radius: 8px;
  }

  @media (max-width: 700px) {
    dl {
      grid-template-columns: minmax(0, 1fr);
      gap: 2px;
    }

    dd:not(:last-child) {
      margin-bottom: 10px;
    }
  }
</style>
