<script lang="ts">
  // The messages of a queue, looked at without a lease.
  import { call, type Schemas } from '../../api/client'
  import type { Queue } from '../../figures'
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
  import Split from '../../ui/Split.svelte'
  import State from '../../ui/State.svelte'
  import DeadLetters from './DeadLetters.svelte'
  import { causeText, type Action, type LetterCause, type Selection } from './letters.svelte'
  import Message from './Message.svelte'
  import MessageTable from './MessageTable.svelte'
  import Repair from './Repair.svelte'

  type Peeked = Schemas['PeekedMessage']

  let { queue, isLetters }: { queue: Queue; isLetters: boolean } = $props()

  const states = ['', 'ready', 'leased', 'delayed'] as const
  const ROWS = 50
  /** The most sequences that a request may name. */
  const SELECTED_MAX = 1_000

  const text = $derived(language.text.queues)
  const wanted = $derived(router.now.query.get('state') ?? '')
  const after = $derived(router.now.query.get('after') ?? '')
  const chosen = $derived(Number(router.now.query.get('message') ?? -1))

  const name = $derived(queue.name)
  const words = $derived(incidents())
  const search = new Query()
  const parameter = (name: string) => router.now.query.get(name) ?? ''
  // Separate values, so that other changes of the address do not restart the search.
  const source = $derived(parameter('source'))
  const reason = $derived(parameter('reason') as LetterCause['reason'])
  const causeDetail = $derived(parameter('detail') || (parameter('no_detail') ? '' : undefined))
  const cause = $derived(
    source && reason ? { queue: source, reason, detail: causeDetail } : undefined,
  )
  const showCause = (one?: LetterCause) =>
    router.set({
      source: one?.queue ?? '',
      reason: one?.reason ?? '',
      detail: one?.detail ?? '',
      no_detail: one?.detail === '' ? 'true' : '',
      message: '',
    })
  let repair = $state.raw<{ action: Action; selection: Selection }>()
  const selection = $derived(
    (search.conditions || cause) && { ...search.conditions, dead_letter: cause },
  )

  const searching = scanning(
    () =>
      selection &&
      new Matches<Peeked>((page, signal) =>
        call('post', '/v1/queues/{queue}/search', {
          path: { queue: name },
          body: { ...selection, ...page },
          signal,
          isExact: true,
          isQuestion: true,
        }),
      ),
  )
  const matches = $derived(searching.current)

  const shown = live((signal) => {
    const query = {
      limit: ROWS,
      state: (wanted ? [wanted] : undefined) as ['ready'],
      after: after ? Number(after) : undefined,
    }
    return call('get', '/v1/queues/{queue}/messages', {
      path: { queue: name },
      query,
      signal,
      isExact: true,
    })
  }, ONCE)

  const items = $derived((matches ?? shown.data)?.items ?? [])
  const message = $derived(items.find((one) => one.sequence === chosen))
  const hasLetters = $derived(items.some((one) => one.dead_letter))
  let checked = $state.raw(new Set<number>())
  // Actions never apply to rows that are no longer listed.
  const selected = $derived(items.map((one) => one.sequence).filter((one) => checked.has(one)))

  const only = (sequences: number[]): Selection => ({ dead_letter: { sequences } })
  const close = () => router.set({ message: '' })
</script>

{#snippet repairs(selection: Selection, labels: Record<Action, string>, disabled = false)}
  {#each ['redrive', 'purge'] as const as action (action)}
    <button
      class={['button small', { danger: action === 'purge' }]}
      {disabled}
      onclick={() => (repair = { action, selection })}
    >
      {labels[action]}
    </button>
  {/each}
{/snippet}

{#snippet list(next?: string)}
  {#if items.length > 0}
    <Split isOpen={message !== undefined} title={message?.event.type ?? ''} onclose={close}>
      <div class="panel scroll">
        <MessageTable {items} {message} {selected} onselect={(all) => (checked = new Set(all))} />
        {#if !matches && (after || next)}
          <div class="row more">
            {#if after}<button
                class="button small"
                onclick={() => router.set({ after: '', message: '' })}
              >
                {text.first}
              </button>{/if}
            {#if next}<button
                class="button small"
                onclick={() => router.set({ after: next, message: '' })}
              >
                {language.text.actions.next}
              </button>{/if}
          </div>
        {/if}
      </div>
      {#snippet detail()}
        {#if message}<Message
            {queue}
            {message}
            onclose={close}
            onredrive={() => (repair = { action: 'redrive', selection: only([chosen]) })}
          />{/if}
      {/snippet}
    </Split>
  {:else if !matches || matches.state === 'done'}
    <div class="panel none muted">{matches || wanted || after ? text.noSuch : text.noMessages}</div>
  {/if}
{/snippet}

<Search query={search} isForbidden={shown.problem?.status === 403} onsearch={close}>
  {#if isLetters || shown.data?.items.some((one) => one.dead_letter)}
    <DeadLetters
      queue={name}
      conditions={search.conditions}
      onshow={showCause}
      onrepair={(action, dead_letter) =>
        (repair = { action, selection: { ...search.conditions, dead_letter } })}
    />
  {/if}
  {#if cause}
    <div class="row bar">
      <span class="tag accent cut">{causeText(cause)}</span>
      <button class="button small" onclick={() => showCause()}>
        {words.letters.allReasons}
      </button>
    </div>
  {/if}
  <div class="row spread wrap bar">
    {#if matches}
      <ScanStatus scan={matches} summary={words.search.matches(items.length)} />
    {:else}
      <div class="row" role="group" aria-label={text.state}>
        {#each states as one (one)}
          <button
            class={['button small', { on: wanted === one }]}
            aria-pressed={wanted === one}
            onclick={() => router.set({ state: one, after: '', message: '' })}
          >
            {one ? text[one] : language.text.actions.all}
          </button>
        {/each}
      </div>
    {/if}
    <div class="row wrap small">
      {#if selected.length > 0}
        {const isTooMany = $derived(selected.length > SELECTED_MAX)}
        <span class={{ warn: isTooMany }}>
          {isTooMany
            ? words.letters.tooMany(SELECTED_MAX)
            : words.letters.selected(selected.length)}
        </span>
        {@render repairs(only(selected), words.letters.ofSelected, isTooMany)}
      {:else if selection && hasLetters}
        {@render repairs(selection, words.letters.ofMatches)}
      {:else if shown.at && !matches}
        <span class="number mid muted">{text.asOf(time(shown.at))}</span>
      {/if}
      <button class="button small" onclick={() => (session.changes += 1)}>{text.refresh}</button>
    </div>
  </div>

  {#if matches}
    {@render list()}
  {:else}
    <State of={shown} height={300}>
      {#snippet children(found)}{@render list(found.next)}{/snippet}
    </State>
  {/if}
</Search>

{#if repair}<Repair queue={name} {...repair} onclose={() => (repair = undefined)} />{/if}

<style>
  .bar {
    margin-bottom: 12px;
  }

  .on {
    border-color: var(--accent);
    color: var(--accent);
    background: var(--tint);
  }

  .scroll {
    overflow-x: auto;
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
