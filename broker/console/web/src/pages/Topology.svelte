<script lang="ts">
  // Where events come from and where they go, as a picture that moves with them.
  import { MediaQuery } from 'svelte/reactivity'

  import { call } from '../api/client'
  import { letterSources } from '../diagnosis'
  import { isExample } from '../example'
  import { destinations, SHOWN_MAX, topics, type Subscription, type Topic } from '../figures'
  import { checkedQueues, checkedSubscriptions } from '../health'
  import { language } from '../language.svelte'
  import { live, SELDOM } from '../live.svelte'
  import { router } from '../route.svelte'
  import Example from '../ui/Example.svelte'
  import State from '../ui/State.svelte'
  import Welcome from '../ui/Welcome.svelte'
  import { isAt, listLinks, localEnd, type Link } from './link/links'
  import { PARTS_MAX, type Things } from './topology/graph'
  import Picture from './topology/Picture.svelte'
  import { measure, measureLinks } from './topology/rates'
  import { look } from './topology/sample.svelte'
  import Tree from './topology/Tree.svelte'

  const text = $derived(language.text.topology)
  const isNarrow = new MediaQuery('(max-width: 900px)')
  const focus = $derived(router.now.query.get('topic') ?? '')
  const isList = $derived(isNarrow.current || router.now.query.get('as') === 'list')

  const feeds = live(checkedSubscriptions, SELDOM)
  // A request of its own, so that the topology does not require `link:list`.
  const links = live(async (signal) => {
    const { items } = await listLinks(signal)
    void measureLinks(items, signal)
    return items
  })
  const clocks = live(async (signal) => {
    const { items } = await call('get', '/v1/schedules', { query: { limit: SHOWN_MAX }, signal })
    const names = new Map<string, string[]>()
    for (const { name, to } of items) {
      if ('topic' in to) names.set(to.topic, [...(names.get(to.topic) ?? []), name])
    }
    return names
  }, SELDOM)
  const shown = live(async (signal) => {
    const [allTopics, allQueues] = await Promise.all([topics(signal), checkedQueues(signal)])
    const wanted = chosen(allTopics.items)
    // The figures do not wait for the samples.
    void look(wanted, signal)
    void measure(wanted, feeds.data?.items ?? [], signal)
    return { topics: allTopics.items, queues: allQueues.items }
  })

  /** The topics of the picture: one with all that its events can reach, or as many as fit. */
  function chosen(all: Topic[]): Topic[] {
    const own = (name: string) => feeds.data?.items.filter((one) => one.topic === name) ?? []
    if (focus) {
      const reached = new Set([focus])
      for (const name of reached) {
        for (const one of own(name)) {
          const places = 'destinations' in one.to ? Object.values(one.to.destinations) : [one.to]
          for (const place of places) if ('topic' in place) reached.add(place.topic)
        }
      }
      return all.filter((topic) => reached.has(topic.name))
    }
    const linked = (name: string) => links.data?.filter((one) => isAt(one, 'topic', name)) ?? []
    let room = PARTS_MAX
    return all.filter(({ name }) => (room -= 1 + 2 * (own(name).length + linked(name).length)) >= 0)
  }

  /** The links of these topics and of the queues that they feed; without a focus, of all queues. */
  function linksOf(topics: Set<string>, subscriptions: Subscription[]): Link[] {
    const fed = new Set(subscriptions.flatMap((one) => destinations(one.to)).map((to) => to.queue))
    return (links.data ?? []).filter((one) => {
      const { kind, name } = localEnd(one)
      return kind === 'topic' ? topics.has(name) : !focus || fed.has(name)
    })
  }

  function things(found: NonNullable<typeof shown.data>): Things {
    const wanted = chosen(found.topics)
    const names = new Set(wanted.map((topic) => topic.name))
    const own = feeds.data?.items.filter((one) => names.has(one.topic!)) ?? []
    return {
      topics: wanted,
      subscriptions: own,
      queues: found.queues,
      links: linksOf(names, own),
      schedules: clocks.data ?? new Map(),
    }
  }
</script>

<State of={shown} height={500}>
  {#snippet children(found)}
    {#if found.topics.length === 0 && found.queues.length === 0}
      <Welcome />
    {:else}
      {@const wanted = things(found)}
      <div class="row spread wrap head">
        <h1>{language.text.nav.topology}</h1>
        <div class="row wrap">
          {#if found.topics.some((topic) => isExample(topic.name))}<Example />{/if}
          <select
            aria-label={text.focus}
            value={focus}
            onchange={(event) => router.set({ topic: event.currentTarget.value })}
          >
            <option value="">{text.allTopics}</option>
            {#each found.topics as topic (topic.name)}<option>{topic.name}</option>{/each}
          </select>
          {#if !isNarrow.current}
            <button class="button" onclick={() => router.set({ as: isList ? '' : 'list' })}>
              {isList ? text.asPicture : text.asList}
            </button>
          {/if}
        </div>
      </div>
      {#if !focus && wanted.topics.length < found.topics.length}
        <p class="small muted note">{text.cut(wanted.topics.length, found.topics.length)}</p>
      {/if}
      {#if isList}
        <Tree things={wanted} sources={letterSources(found.queues)} />
      {:else}
        <Picture things={wanted} sources={letterSources(found.queues)} />
      {/if}
    {/if}
  {/snippet}
</State>

<style>
  .head {
    margin-bottom: 20px;
  }

  select {
    width: auto;
    max-width: 220px;
  }

  .note {
    margin-bottom: 12px;
  }
</style>
