<script lang="ts">
  // Finds a page, a thing by its name, or events by id, subject or key, without the mouse.
  import { onMount, untrack } from 'svelte'

  import { call } from '../api/client'
  import { SHOWN_MAX } from '../figures'
  import { language, time } from '../language.svelte'
  import { live, ONCE } from '../live.svelte'
  import { link } from '../route.svelte'
  import type { Found } from '../search/everywhere'
  import Icon, { type IconName } from './Icon.svelte'

  let { pages, onclose }: { pages: readonly IconName[]; onclose: () => void } = $props()

  interface Item {
    icon: IconName
    name: string
    detail: string
    href: string
  }

  const SHOWN = 9

  const text = $derived(language.text.find)
  let dialog: HTMLDialogElement
  let wanted = $state('')
  let at = $state(0)
  let isSearching = $state(false)
  let failure = $state('')
  let events = $state.raw<Found>()
  let search: AbortController | undefined

  /** Whether there are more names than the broker tells at once: then it looks for those that begin so. */
  let isCut = $state(false)

  /** Whether Enter was pressed, and waits for the names. */
  let isChosen = $state(false)

  const prefix = $derived(isCut ? wanted.trim() : '')
  const names = live(async (signal) => {
    const query = { limit: SHOWN_MAX, prefix }
    // Whoever may not list one kind still finds the others.
    const kinds = ['queues', 'topics', 'links', 'plugins'] as const
    const lists = await Promise.all(
      kinds.map((kind) =>
        call('get', `/v1/${kind}`, { query, signal }).then(
          ({ items, next }) => {
            isCut ||= next !== undefined
            return items.map(({ name }): Item => ({
              icon: kind,
              name,
              detail: '',
              href: link([kind, name]),
            }))
          },
          () => [],
        ),
      ),
    )
    return { prefix: query.prefix, items: lists.flat() }
  }, ONCE)

  const places = $derived(
    pages.map((page): Item => {
      const name = language.text.nav[page as 'overview']
      return { icon: page, name, detail: text.page, href: link(page === 'overview' ? [] : [page]) }
    }),
  )

  const eventItem = ({ topic, sequence, id, acceptedAt }: Found['events'][number]): Item => ({
    icon: 'topics',
    name: id,
    detail: `${topic} · ${time(acceptedAt)}`,
    href: link(['topics', topic], { tab: 'events', id, event: String(sequence) }),
  })

  const found = $derived.by(() => {
    if (events?.matches) return events.events.map(eventItem)
    const word = wanted.trim().toLowerCase()
    if (!word) return places
    const all = [...(names.data?.items ?? []), ...places].filter((one) =>
      one.name.toLowerCase().includes(word),
    )
    // What begins so comes first, and then the shortest name: it is the closest.
    const isInside = (one: Item) => Number(!one.name.toLowerCase().startsWith(word))
    const order = (a: Item, b: Item) => isInside(a) - isInside(b) || a.name.length - b.name.length
    return all.sort(order).slice(0, SHOWN)
  })
  const isEvent = $derived(at >= found.length)

  onMount(() => {
    dialog.showModal()
    return () => search?.abort()
  })

  // Before the names have loaded, any name would be taken for the id of an event.
  $effect(() => {
    if (!isChosen || (isEvent && names.data?.prefix !== prefix)) return
    isChosen = false
    void untrack(choose)
  })

  function press(event: KeyboardEvent) {
    const last = found.length - (wanted.trim() ? 0 : 1)
    if (event.key === 'ArrowDown') at = Math.min(last, at + 1)
    else if (event.key === 'ArrowUp') at = Math.max(0, at - 1)
    else if (event.key === 'Enter') isChosen = true
    else return
    event.preventDefault()
  }

  function open(item: Item) {
    location.hash = item.href
    dialog.close()
  }

  async function choose() {
    const item = found[at]
    if (item) open(item)
    else if (wanted.trim()) await findEvent(wanted.trim())
  }

  function reset() {
    search?.abort()
    at = 0
    failure = ''
    events = undefined
    isChosen = isSearching = false
  }

  /** Opens the only match, or lists the newest ones. */
  async function findEvent(word: string) {
    reset()
    at = found.length
    const { signal } = (search = new AbortController())
    isSearching = true
    try {
      const { searchEverywhere } = await import('../search/everywhere')
      events = await searchEverywhere(word, signal)
      if (events.matches === 0) failure = text.noEvent
      else if (events.matches === 1 && events.unsearched.length === 0) open(found[0]!)
      else at = 0
    } catch (problem) {
      if (signal.aborted) return
      failure = (problem as Error).message
    }
    isSearching = false
  }
</script>

<dialog
  bind:this={dialog}
  aria-label={text.title}
  {onclose}
  onpointerdown={(event) => event.target === dialog && dialog.close()}
>
  <div class="row input">
    <Icon name="search" />
    <input
      type="text"
      role="combobox"
      aria-expanded="true"
      aria-controls="found"
      aria-activedescendant="found-{at}"
      aria-label={text.title}
      placeholder={text.placeholder}
      autocomplete="off"
      spellcheck="false"
      bind:value={wanted}
      oninput={reset}
      onkeydown={press}
    />
  </div>
  <ul id="found" role="listbox" aria-label={text.title}>
    {#each found as item, index (item.href)}
      <li role="option" id="found-{index}" aria-selected={index === at}>
        <a
          href={item.href}
          tabindex="-1"
          onclick={() => dialog.close()}
          onpointermove={() => (at = index)}
        >
          <Icon name={item.icon} />
          <span class="cut">{item.name}</span>
          <span class="muted small">{item.detail || language.text.nav[item.icon as 'queues']}</span>
        </a>
      </li>
    {/each}
    {#if wanted.trim()}
      <li role="option" id="found-{found.length}" aria-selected={isEvent}>
        <button
          tabindex="-1"
          onclick={() => findEvent(wanted.trim())}
          onpointermove={() => (at = found.length)}
        >
          <Icon name="search" />
          <span class="cut">{isSearching ? text.searching : text.event(wanted.trim())}</span>
          {#if failure}<span class="small warn">{failure}</span>{/if}
        </button>
      </li>
    {/if}
  </ul>
  {#if events && events.matches > events.events.length}
    <p class="small muted" role="status">{text.newest(events.events.length, events.matches)}</p>
  {/if}
  {#if events?.unsearched.length}
    <p class="small warn" role="status">{text.unsearched(events.unsearched.join(', '))}</p>
  {/if}
  <footer class="row small muted mid">
    {#each text.keys as [key, what] (key)}<span class="row"><kbd>{key}</kbd>{what}</span>{/each}
  </footer>
</dialog>

<style>
  dialog {
    width: min(600px, calc(100vw - 24px));
    margin-top: 12vh;
    padding: 0;
    border: 0;
    border-radius: 12px;
    color: inherit;
    background: var(--raised);
    box-shadow: var(--shadow);
  }

  dialog::backdrop {
    background: light-dark(#15191c40, #00000080);
  }

  .input {
    padding: 4px 16px;
    gap: 12px;
    color: var(--muted);
    border-bottom: 1px solid var(--line);
  }

  .input input[type='text'] {
    height: 44px;
    padding: 0;
    border: 0;
    outline: none;
    font-size: 15px;
    color: var(--text);
    background: none;
  }

  ul {
    padding: 6px;
  }

  p {
    padding: 0 18px 10px;
    overflow-wrap: anywhere;
  }

  li > * {
    display: grid;
    grid-template-columns: 16px minmax(0, 1fr) auto;
    gap: 12px;
    align-items: center;
    width: 100%;
    height: 38px;
    padding: 0 12px;
    text-align: left;
    border-radius: 8px;
  }

  li[aria-selected='true'] > * {
    background: var(--tint);
  }

  li :global(svg) {
    color: var(--muted);
  }

  footer {
    gap: 6px 16px;
    flex-wrap: wrap;
    padding: 10px 16px 12px;
    border-top: 1px solid var(--line);
  }

  footer .row {
    gap: 6px;
  }
</style>
