<script lang="ts">
  // The events that a topic keeps, the newest first, and what became of each.
  import { untrack } from 'svelte'

  import { call, type Schemas } from '../../api/client'
  import type { Topic } from '../../figures'
  import { language, time } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { router } from '../../route.svelte'
  import { Matches } from '../../search/matches.svelte'
  import { Query } from '../../search/query.svelte'
  import { scanning } from '../../search/scan.svelte'
  import ScanStatus from '../../search/ScanStatus.svelte'
  import Search from '../../search/Search.svelte'
  import { session } from '../../session.svelte'
  import { incidents } from '../../text/incidents'
  import { routingText } from '../../text/routing'
  import EventView from '../../ui/EventView.svelte'
  import Excerpt from '../../ui/Excerpt.svelte'
  import Icon from '../../ui/Icon.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import Split from '../../ui/Split.svelte'
  import State from '../../ui/State.svelte'
  import Verdicts from '../../ui/Verdicts.svelte'
  import Resend from '../resend/Resend.svelte'
  import type { OneEvent } from '../resend/steps'
  import Publish from './Publish.svelte'
  import { Tail } from './tail.svelte'

  type Kept = Schemas['EventView']

  let { topic }: { topic: Topic } = $props()

  const ROWS = 50

  const text = $derived(language.text.topics)
  const name = $derived(topic.name)
  const id = $derived(router.now.query.get('id') ?? '')
  const before = $derived(Number(router.now.query.get('before') ?? 0))
  const chosen = $derived(router.now.query.get('event') ?? '')

  const shown = live(async (signal) => {
    const path = { topic: name }
    const ask = (query: object) =>
      call('get', '/v1/topics/{topic}/events', { path, query, signal, isExact: true })
    if (id) return (await ask({ id, limit: ROWS })).items
    let end = before
    if (!end) {
      const now = await call('get', '/v1/topics/{topic}', { path, query: { usage: true }, signal })
      end = (now.counters?.published ?? 0) + 1
    }
    const first = Math.max(0, end - ROWS)
    const { items } = await ask({ from_sequence: first, limit: ROWS })
    return items.filter((one) => one.sequence < end).reverse()
  }, ONCE)

  const search = new Query()

  const isLive = $derived(router.now.query.has('follow'))
  const tail = $derived(isLive ? new Tail(name, search.conditions?.filter) : undefined)
  $effect(() => {
    const [started, ended] = [tail, new AbortController()]
    void untrack(() => started?.run(ended.signal))
    return () => ended.abort()
  })
  const follow = (follow: string) => router.set({ follow, from: '', to: '', id: '', before: '' })

  function choose(sequence: number) {
    // The event must not leave the list while it is being read.
    if (tail) tail.isPaused = true
    router.set({ event: String(sequence) })
  }

  const searching = scanning(() =>
    isLive
      ? undefined
      : search.conditions &&
        new Matches<Kept>((page, signal) =>
          call('post', '/v1/topics/{topic}/search', {
            path: { topic: name },
            body: { ...search.conditions, ...page },
            signal,
            isExact: true,
            isQuestion: true,
          }),
        ),
  )
  const matches = $derived(searching.current)

  const explained = live(async (signal) => {
    if (!chosen) return undefined
    const path = { topic: name, sequence: chosen } as never
    return await call('get', '/v1/topics/{topic}/events/{sequence}', {
      path,
      query: { explain: true },
      signal,
      isExact: true,
    })
  }, ONCE)

  let again = $state.raw<Schemas['CloudEvent']>()
  let resent = $state.raw<{ queue: string; event: OneEvent }>()

  function resendOf(sequence: number) {
    const event = { topic: name, sequence }
    return { event, open: (queue: string) => (resent = { queue, event }) }
  }

  const close = () => router.set({ event: '' })
  const oldest = (items: Kept[]) => items.at(-1)?.sequence ?? 0
</script>

<Search
  query={search}
  {isLive}
  isForbidden={shown.problem?.status === 403}
  onsearch={() => router.set({ id: '', before: '', event: '' })}
>
  {#if tail}
    {const words = $derived(routingText().tail)}
    <div class="row spread wrap bar">
      <p class="small muted">
        <span role="status">{tail.isPaused ? words.paused : words.live}</span>
        {#if tail.skipped}{words.skipped(tail.skipped)}{/if}
      </p>
      <div class="row">
        <button class="button small" onclick={() => (tail.isPaused = !tail.isPaused)}>
          <Icon name={tail.isPaused ? 'play' : 'pause'} size={12} />{tail.isPaused
            ? words.resume
            : words.pause}
        </button>
        <button class="button small" onclick={() => follow('')}>{words.stop}</button>
      </div>
    </div>
  {:else}
    <div class="row spread wrap bar">
      {#if matches}<ScanStatus
          scan={matches}
          summary={incidents().search.matches(matches.items.length)}
        />{:else if id}
        <input
          type="search"
          placeholder={text.findId}
          aria-label={text.findId}
          value={id}
          onchange={(event) =>
            router.set({ id: event.currentTarget.value.trim(), before: '', event: '' })}
        />
      {:else}<span></span>{/if}
      <div class="row small muted">
        {#if shown.at && !matches}<span class="number mid">
            {language.text.queues.asOf(time(shown.at))}
          </span>{/if}
        <button class="button small" onclick={() => (session.changes += 1)}>
          {language.text.queues.refresh}
        </button>
        <button class="button small" onclick={() => follow('1')}>
          <Icon name="play" size={12} />{routingText().tail.follow}
        </button>
      </div>
    </div>
  {/if}

  {#if tail}
    {#if tail.problem}<Refusal problem={tail.problem} />{/if}
    {#if tail.items.length > 0}{@render list(tail.items)}
    {:else if !tail.problem}<div class="panel none muted">{routingText().tail.waiting}</div>{/if}
  {:else if !matches}
    <State of={shown} height={300} children={list} />
  {:else if matches.items.length > 0}
    {@render list(matches.items)}
  {:else if matches.state === 'done'}
    <div class="panel none muted">{incidents().search.noEvents}</div>
  {/if}
</Search>

{#snippet list(items: Kept[])}
  {#if items.length === 0}
    <div class="panel none muted">
      {id ? text.noSuchId : topic.counters?.forwarded ? text.onlyForwarded : text.noEvents}
    </div>
  {:else}
    {const hasSubjects = $derived(!chosen && items.some((one) => one.event.subject))}
    <Split isOpen={chosen !== ''} title={text.became(Number(chosen))} onclose={close}>
      <div class="panel">
        <table class="list">
          <thead>
            <tr>
              <th class="right">{language.text.queues.sequence}</th>
              <th class="mid">{language.text.queues.came}</th>
              <th>ID</th>
              <th>{language.text.queues.type}</th>
              {#if hasSubjects}<th class="wide">{routingText().tail.subject}</th>{/if}
              {#if !chosen}<th class="wide">{language.text.queues.data}</th>{/if}
            </tr>
          </thead>
          <tbody>
            {#each items as one (one.sequence)}
              <tr class={{ chosen: String(one.sequence) === chosen }}>
                <td class="right muted">{one.sequence}</td>
                <td class="mid number muted">{time(one.accepted_at)}</td>
                <td class="cut mono id" title={one.event.id}>{one.event.id}</td>
                <td class={chosen ? 'grow cut' : 'cut type'}>
                  <button class="row-link" onclick={() => choose(one.sequence)}>
                    {one.event.type}
                  </button>
                </td>
                {#if hasSubjects}<td class="cut id wide" title={one.event.subject}>
                    {one.event.subject}
                  </td>{/if}
                {#if !chosen}<td class="grow wide"><Excerpt event={one.event} /></td>{/if}
              </tr>
            {/each}
          </tbody>
        </table>
        {#if !matches && !tail && !id && (before || items.length === ROWS)}
          <div class="row more">
            {#if before}<button
                class="button small"
                onclick={() => router.set({ before: '', event: '' })}
              >
                {text.newest}
              </button>{/if}
            {#if items.length === ROWS}<button
                class="button small"
                onclick={() => router.set({ before: String(oldest(items)), event: '' })}
              >
                {text.older}
              </button>{/if}
          </div>
        {/if}
      </div>
      {#snippet detail()}
        <State of={explained} height={200}>
          {#snippet children(event)}
            {#if event}
              <div class="detail">
                <Verdicts {event} resend={resendOf(event.sequence)} />
                <EventView event={event.event} />
                <div>
                  <button class="button small" onclick={() => (again = event.event)}>
                    {text.publishCopy}
                  </button>
                </div>
              </div>
            {/if}
          {/snippet}
        </State>
      {/snippet}
    </Split>
  {/if}
{/snippet}

{#if again}<Publish topic={name} from={again} onclose={() => (again = undefined)} />{/if}
{#if resent}<Resend {...resent} onclose={() => (resent = undefined)} />{/if}

<style>
  .bar {
    margin-bottom: 12px;
  }

  .bar input {
    max-width: 260px;
  }

  .id {
    max-width: max(110px, 11vw);
  }

  .type {
    max-width: 240px;
  }

  /* Where the data are left out, the type has their room. */
  @media (max-width: 1100px) {
    .type {
      width: 100%;
      max-width: 0;
    }
  }

  .chosen {
    background: var(--tint);
  }

  .detail {
    display: grid;
    gap: 16px;
  }

  .none {
    padding: 40px 20px;
    text-align: center;
  }

  .more {
    justify-content: flex-end;
    padding: 10px 16px;
    border-top: 1px solid var(--line);
  }
</style>
