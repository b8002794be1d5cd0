<script lang="ts">
  // Where events come from and where they go, as a picture that moves with them.
  import { MediaQuery } from 'svelte/reactivity'

  import { call } from '../api/client'
  import { letterSources } from '../diagnosis'
  import { isExample } from '../example'
  import {
    destinations,
    SHOWN_MAX,
    topics,
    type Queue,
    type Subscription,
    type Topic,
  } from '../figures'
  import { checkedQueues, checkedSubscriptions } from '../health'
  import { language } from '../language.svelte'
  import { live, SELDOM } from '../live.svelte'
  import { link, router } from '../route.svelte'
  import { changesText } from '../text/changes'
  import { topologyText } from '../text/topology'
  import Example from '../ui/Example.svelte'
  import Refusal from '../ui/Refusal.svelte'
  import State from '../ui/State.svelte'
  import Unknowns from '../ui/Unknowns.svelte'
  import Welcome from '../ui/Welcome.svelte'
  import { impactOf } from './change/changes'
  import { listChanges } from './change/list'
  import Status from './change/Status.svelte'
  import { isAt, listLinks, localEnd, type Link } from './link/links'
  import { feedOf, feedsInto } from './queue/feed'
  import { PARTS_MAX, type Things } from './topology/graph'
  import Picture from './topology/Picture.svelte'
  import { measure, measureFeeds, measureLinks } from './topology/rates'
  import { look } from './topology/sample.svelte'
  import Tree from './topology/Tree.svelte'

  const text = $derived(topologyText())
  const isNarrow = new MediaQuery('(max-width: 900px)')
  const focus = $derived(router.now.query.get('topic') ?? '')
  const isList = $derived(isNarrow.current || router.now.query.get('as') === 'list')

  const changes = live(listChanges, SELDOM)
  const asked = $derived(Number(router.now.query.get('change')))
  const offered = $derived(
    changes.data?.filter(({ open, number }) => open || number === asked) ?? [],
  )
  const marked = $derived(offered.find(({ number }) => number === asked) ?? offered[0])
  const impact = impactOf(() => marked?.number)

  /** What is not in force appears only with the change that adds or removes it. */
  const isDrawn = ({ dormant, change }: Topic | Subscription) =>
    !dormant || (!!marked && change?.number === marked.number)

  const allFeeds = live(checkedSubscriptions, SELDOM)
  const feeds = $derived(allFeeds.data?.items.filter(isDrawn) ?? [])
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
    const [allTopics, allQueues] = await Promise.all([
      topics(signal, { dormant: true }),
      checkedQueues(signal),
    ])
    const drawn = allTopics.items.filter(isDrawn)
    const wanted = chosen(drawn, allQueues.items)
    // The figures do not wait for the samples.
    void look(wanted, signal)
    void measure(wanted, feeds, signal)
    void measureFeeds(
      wanted.flatMap(({ name }) => feedsInto(name, allQueues.items)),
      signal,
    )
    return { topics: drawn, queues: allQueues.items }
  })

  /** The topics of the picture: one with all that its events can reach, or as many as fit. */
  function chosen(all: Topic[], queues: Queue[]): Topic[] {
    const own = (name: string) => feeds.filter((one) => one.topic === name)
    if (focus) {
      const reached = new Set([focus])
      for (const name of reached) {
        for (const to of own(name).flatMap((one) => destinations(one.to))) {
          const next = to.topic ?? feedOf(queues.find((one) => one.name === to.queue))?.topic
          if (next) reached.add(next)
        }
      }
      return all.filter((topic) => reached.has(topic.name))
    }
    const linked = (name: string) => links.data?.filter((one) => isAt(one, 'topic', name)) ?? []
    const parts = (name: string) =>
      1 + 2 * (own(name).length + linked(name).length) + feedsInto(name, queues).length
    let room = PARTS_MAX
    return all.filter(({ name }) => (room -= parts(name)) >= 0)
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
    const wanted = chosen(found.topics, found.queues)
    const names = new Set(wanted.map((topic) => topic.name))
    const own = feeds.filter((one) => names.has(one.topic!))
    return {
      topics: wanted,
      subscriptions: own,
      queues: found.queues,
      links: linksOf(names, own),
      schedules: clocks.data ?? new Map(),
      impact: impact.value,
    }
  }
</script>

<State of={shown} height={500}>
  {#snippet children(found)}
    {#if found.topics.length === 0 && found.queues.length === 0}
      <Welcome />
    {:else}
      {const wanted = $derived(things(found))}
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
          {#if offered.length > 1}
            <select
              aria-label={changesText().change}
              value={marked?.number}
              onchange={(event) => router.set({ change: event.currentTarget.value })}
            >
              {#each offered as { number } (number)}<option value={number}>
                  {language.text.overview.change.title(number)}
                </option>{/each}
            </select>
          {/if}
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
      {#if marked}
        {const words = $derived(changesText())}
        <div class="panel marked">
          <div class="row wrap">
            <a class="link" href={link(['changes', String(marked.number)])}>
              {language.text.overview.change.title(marked.number)}
            </a>
            <Status change={marked} />
            <span class="small muted">
              {#if impact.value?.events}{words.topology.about(impact.value.events)}
              {:else if impact.value}{words.impact.none}
              {:else if !impact.problem}{words.impact.comparing}{/if}
            </span>
          </div>
          {#if impact.problem}<Refusal problem={impact.problem} />{/if}
          <Unknowns unknown={impact.value?.unknown} />
        </div>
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

  .marked {
    display: grid;
    gap: 8px;
    margin-bottom: 16px;
    padding: 10px 16px;
  }

  .note {
    margin-bottom: 12px;
  }
</style>
