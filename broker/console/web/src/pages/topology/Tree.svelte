<script lang="ts">
  // The same as the picture, as lists in lists: for narrow pages, and for whoever reads better so.
  import { brief, wayOf } from '../../filter'
  import { type Trouble } from '../../findings'
  import { queueTrouble, subscriptionTrouble, topicTrouble } from '../../health'
  import { language, pace, short } from '../../language.svelte'
  import { speed } from '../../past.svelte'
  import { inForce, rule } from '../../pipeline'
  import { link } from '../../route.svelte'
  import { topologyText } from '../../text/topology'
  import Icon from '../../ui/Icon.svelte'
  import LinkSection from '../link/Section.svelte'
  import { feedOf } from '../queue/feed'
  import FeedLink from '../queue/FeedLink.svelte'
  import VersionTag from '../routing/VersionTag.svelte'
  import Feeders from '../topic/Feeders.svelte'
  import { exits, type Things } from './graph'
  import Marks from './Marks.svelte'
  import Shift from './Shift.svelte'

  let { things, sources }: { things: Things; sources: Map<string, string[]> } = $props()

  const text = $derived(topologyText())
  const queues = $derived(new Map(things.queues.map((queue) => [queue.name, queue])))
  const own = (topic: string) => things.subscriptions.filter((one) => one.topic === topic)
</script>

{#snippet problem(trouble?: Trouble)}{#if trouble}<span class="small cut {trouble.severity}">
      {trouble.title}
    </span>{/if}{/snippet}

<div class="topics">
  {#each things.topics as topic (topic.name)}
    <section class="panel">
      <a class="row spread topic" href={link(['topics', topic.name])}>
        <span class="row wrap">
          <span class="sign"><Icon name="topics" size={14} /></span><strong class="cut">
            {topic.name}
          </strong>
          <Marks {topic} hasNames />
          {@render problem(topicTrouble(topic.name))}
        </span>
        <span class="small muted number">
          {pace(speed(`topic:${topic.name} arrived`) ?? 0)}{language.text.perSecond}
        </span>
      </a>
      <Feeders topic={topic.name} queues={things.queues} />
      <ul>
        {#each own(topic.name) as one (one.name)}
          {const taken = $derived(wayOf(one))}
          <li>
            <span class="row spread">
              <a class="cut" href={link(['topics', topic.name, one.name])}>{one.name}</a><VersionTag
                subscription={one}
              />
            </span>
            {@render problem(subscriptionTrouble(one))}
            <span class="small muted cut">
              {brief(taken) || language.text.topics.ways[taken.way]}{inForce(one).length > 0
                ? ` · ${rule(inForce(one))}`
                : ''}
            </span>
            <ul>
              {#each exits(one, things.impact) as place, at (at)}
                {const queue = $derived(place.queue ? queues.get(place.queue) : undefined)}
                {const feed = $derived(feedOf(queue))}
                <li class="row spread">
                  <a
                    class="link cut"
                    href={link(place.queue ? ['queues', place.queue] : ['topics', place.topic!])}
                  >
                    {place.queue ?? place.topic}
                  </a>
                  {#if place.shift}<Shift shift={place.shift} />{/if}
                  {@render problem(queue && queueTrouble(queue, sources.get(queue.name)))}
                  {#if queue?.counters}
                    <span class="small number muted">
                      {short(queue.counters.ready)}
                      {text.ready}
                    </span>
                  {/if}
                </li>
                {#if feed}<li class="fed"><FeedLink {feed} end="topic" /></li>{/if}
              {/each}
            </ul>
          </li>
        {:else}
          <li class="small muted">{language.text.topics.noSubscriptions}</li>
        {/each}
      </ul>
    </section>
  {/each}
</div>
<LinkSection items={things.links} />

<style>
  .topics {
    columns: 360px;
    column-gap: 16px;
  }

  section {
    break-inside: avoid;
    margin-bottom: 16px;
  }

  .topic {
    padding: 12px 16px;
  }

  strong {
    font-weight: 600;
  }

  .sign {
    display: flex;
    color: var(--accent);
  }

  section > ul > li {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 2px;
    padding: 10px 16px;
    border-top: 1px solid var(--line);
  }

  li .number {
    margin-left: auto;
  }

  li li {
    padding: 2px 0 2px 14px;
    border-left: 2px solid var(--line);
  }

  li .fed {
    padding-left: 28px;
  }
</style>
