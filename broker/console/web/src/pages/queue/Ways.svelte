<script lang="ts">
  // Where messages come from, where they are pushed, and where they go when not acknowledged.
  import { destinations, type Queue, type Found, type Subscription } from '../../figures'
  import { language } from '../../language.svelte'
  import { live, SELDOM, type Live } from '../../live.svelte'
  import { inForce, rule, toInForce } from '../../pipeline'
  import { link } from '../../route.svelte'
  import State from '../../ui/State.svelte'
  import { isAt, listLinks } from '../link/links'
  import VersionTag from '../routing/VersionTag.svelte'
  import { feedOf } from './feed'
  import FeedLink from './FeedLink.svelte'

  interface Props {
    queue: Queue
    /** Queues whose dead letters come here. */
    sources: string[]
    subscriptions: Live<Found<Subscription>>
  }

  let { queue, sources, subscriptions }: Props = $props()

  const text = $derived(language.text.queues)
  const feed = $derived(feedOf(queue))
  const allLinks = live(listLinks, SELDOM)
  const links = $derived(
    allLinks.data?.items.filter(
      (one) => isAt(one, 'queue', queue.name) || one.dead_letter === queue.name,
    ) ?? [],
  )
  const feeds = (all: Subscription[]) =>
    all.filter((one) => destinations(toInForce(one)).some((place) => place.queue === queue.name))
</script>

<div class="columns">
  <section class="panel">
    <h2>{text.from}</h2>
    <State of={subscriptions} height={80}>
      {#snippet children(found)}
        {const own = $derived(feeds(found.items))}
        <ul>
          {#each own as one (`${one.topic}/${one.name}`)}
            <li class="row spread">
              <a class="link" href={link(['topics', one.topic!, one.name])}>
                {one.topic} / {one.name}
              </a>
              <span class="row">
                <code class="cut muted" title={rule(inForce(one))}>
                  {rule(inForce(one))}
                </code><VersionTag subscription={one} />
              </span>
            </li>
          {/each}
          {#each links as one (one.name)}
            <li class="row spread">
              <a class="link" href={link(['links', one.name])}>{one.name}</a>
              <span class="tag">{language.text.objectKinds.link}</span>
            </li>
          {/each}
          {#each sources as source (source)}
            <li class="row spread">
              <a class="link" href={link(['queues', source])}>{source}</a>
              <span class="tag">{text.deadLetters}</span>
            </li>
          {/each}
        </ul>
        {#if own.length + links.length + sources.length === 0}<p class="muted small">
            {text.onlySent}
          </p>{/if}
      {/snippet}
    </State>
  </section>
  {#if queue.push}
    <section class="panel">
      <h2>{text.destination}</h2>
      <ul>
        {#if queue.push.url}
          <li class="row">
            <span class="tag">push</span><span class="cut">{queue.push.url}</span>
          </li>
        {/if}
        {#if feed}<li><FeedLink {feed} end="topic" /></li>{/if}
      </ul>
    </section>
  {/if}
  <section class="panel">
    <h2>{text.to}</h2>
    <ul>
      {#if queue.dead_letter}
        <li class="row spread">
          <a class="link" href={link(['queues', queue.dead_letter.queue])}>
            {queue.dead_letter.queue}
          </a>
          <span class="muted small">{text.afterReceives(queue.dead_letter.max_receives)}</span>
        </li>
      {:else}
        <li class="muted small">{text.noLetters}</li>
      {/if}
    </ul>
  </section>
</div>

<style>
  .columns {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(320px, 100%), 1fr));
    gap: var(--gap);
    align-items: start;
  }

  section {
    padding: 16px 18px;
  }

  h2 {
    margin-bottom: 10px;
  }

  li {
    padding: 7px 0;
    overflow-wrap: anywhere;
  }
</style>
