<script lang="ts">
  import { call } from '../api/client'
  import { firing } from '../firing.svelte'
  import { language, whole } from '../language.svelte'
  import { attention, live, SELDOM } from '../live.svelte'
  import { link, router } from '../route.svelte'
  import { DEFAULT_ACCOUNT, session } from '../session.svelte'
  import { theme } from '../theme.svelte'
  import Icon, { type IconName } from './Icon.svelte'

  interface Props {
    /** The page that is open; empty for the overview. */
    section: string
    sections: readonly IconName[]
    onfind: () => void
  }

  let { section, sections, onfind }: Props = $props()

  const text = $derived(language.text.nav)
  const at = $derived(section || 'overview')
  const me = live((signal) => call('get', '/v1/me', { signal }), SELDOM)
  const account = $derived(session.account || me.data?.account || DEFAULT_ACCOUNT)
  const query = { state: 'firing', limit: 200 } as const
  live(async (signal) => {
    try {
      firing.items = (await call('get', '/v1/alarm-states', { query, signal })).items
    } finally {
      firing.isLoaded = true
    }
  }, SELDOM)
  const isCritical = $derived(firing.items.some((one) => one.severity === 'critical'))
  const isOffline = $derived(me.problem?.status === 0)
  let isOpen = $state(false)

  async function signOut() {
    // If the broker is silent, the cookie stays, and is worth nothing without the key.
    const options = { isQuestion: true, patience: 3_000 }
    await call('delete', '/v1/session', options).catch(() => undefined)
    session.signOut()
  }

  $effect(() => {
    void router.now
    isOpen = false
  })
</script>

<header class={{ open: isOpen }}>
  <div class="row spread top">
    <a class="row brand" href={link([])}>
      <svg viewBox="0 0 24 24" width="22" height="22" aria-hidden="true">
        <rect width="24" height="24" rx="6" />
        <path
          d="M4.5 8.5c2.5 0 2.5 2 5 2s2.5-2 5-2 2.5 2 5 2M4.5 13.5c2.5 0 2.5 2 5 2s2.5-2 5-2 2.5 2 5 2"
        />
      </svg>
      Millrace
    </a>
    <button
      class="icon-button menu"
      aria-label={text.menu}
      aria-expanded={isOpen}
      onclick={() => (isOpen = !isOpen)}
    >
      <Icon name={isOpen ? 'close' : 'menu'} />
    </button>
  </div>
  {#if account !== DEFAULT_ACCOUNT}
    <a class="account" href={link(['access'], { tab: 'accounts' })}>{text.account(account)}</a>
  {/if}
  <div class="rest">
    <button class="row spread find" onclick={onfind}>
      <span class="row"><Icon name="search" size={14} />{text.find}</span><kbd>/</kbd>
    </button>
    <nav aria-label={text.main}>
      {#each sections as page (page)}
        <a
          href={link(page === 'overview' ? [] : [page])}
          aria-current={at === page ? 'page' : undefined}
        >
          <Icon name={page} />
          {text[page as 'overview']}
          {#if page === 'alarms' && firing.items.length > 0}
            <span class="tag count {isCritical ? 'bad' : 'warn'}" title={text.firing}>
              {whole(firing.items.length)}
            </span>
          {/if}
        </a>
      {/each}
    </nav>
    <div class="row foot">
      <button
        class={['row live', { paused: attention.isPaused, offline: isOffline }]}
        title={attention.isPaused ? text.resume : text.pause}
        aria-pressed={attention.isPaused}
        onclick={() => (attention.isPaused = !attention.isPaused)}
      >
        <i></i>{attention.isPaused
          ? text.paused
          : isOffline
            ? language.text.state.offline
            : text.live}
      </button>
      <span class="push"></span>
      <a class="icon-button" href="../docs/" title={text.docs} aria-label={text.docs}>
        <Icon name="docs" />
      </a>
      <button
        class="icon-button"
        title={theme.isDark ? text.light : text.dark}
        aria-label={theme.isDark ? text.light : text.dark}
        onclick={() => theme.toggle()}
      >
        <Icon name={theme.isDark ? 'light' : 'dark'} />
      </button>
      {#if language.code === 'en'}
        <button
          class="icon-button"
          lang="zh"
          title="中文"
          aria-label="中文"
          onclick={() => language.use('zh')}
        >
          <Icon name="language" />
        </button>
      {:else}
        <button
          class="icon-button"
          lang="en"
          title="English"
          aria-label="En, English"
          onclick={() => language.use('en')}
        >
          En
        </button>
      {/if}
      {#if session.key}
        <button
          class="icon-button"
          title={text.signOut}
          aria-label={text.signOut}
          onclick={signOut}
        >
          <Icon name="user" />
        </button>
      {/if}
    </div>
  </div>
</header>

<style>
  .count {
    margin-left: auto;
    font-variant-numeric: tabular-nums;
  }

  header {
    position: sticky;
    top: 0;
    z-index: 5;
    display: flex;
    flex-direction: column;
    height: 100dvh;
    padding: 20px 12px 14px;
    border-right: 1px solid var(--line);
    background: var(--ground);
  }

  .top {
    padding: 0 8px;
  }

  .brand {
    gap: 10px;
    font-weight: 600;
    letter-spacing: -0.01em;
  }

  rect {
    fill: var(--accent);
  }

  path {
    fill: none;
    stroke: var(--on-accent);
    stroke-width: 1.9;
    stroke-linecap: round;
  }

  .account {
    padding: 6px 8px 0;
    font-size: 12.5px;
    color: var(--muted);
  }

  .menu {
    display: none;
  }

  .rest {
    display: flex;
    flex: 1;
    flex-direction: column;
    padding-top: 20px;
  }

  .find {
    height: 32px;
    padding: 0 8px 0 10px;
    margin-bottom: 14px;
    font-size: 13px;
    color: var(--muted);
    border: 1px solid var(--line);
    border-radius: 7px;
    background: var(--surface);
  }

  .find:hover {
    border-color: var(--edge);
  }

  nav {
    display: grid;
    gap: 1px;
    margin-bottom: auto;
  }

  nav a {
    display: flex;
    align-items: center;
    gap: 10px;
    height: 32px;
    padding: 0 10px;
    border-radius: 7px;
    font-size: 13.5px;
    font-weight: 500;
    color: var(--muted);
  }

  nav a:hover {
    color: var(--text);
    background: var(--hover);
  }

  nav a[aria-current] {
    color: var(--text);
    background: light-dark(#e9edee, #1f262b);
  }

  nav a[aria-current] :global(svg) {
    color: var(--accent);
  }

  .foot {
    gap: 2px;
  }

  .push {
    flex: 1;
  }

  .live {
    padding: 4px 8px;
    border-radius: 6px;
    font-size: 12.5px;
    color: var(--muted);
  }

  .live:hover {
    background: var(--hover);
  }

  i {
    width: 7px;
    height: 7px;
    border-radius: 50%;
    background: var(--good);
  }

  .offline i {
    background: var(--bad);
  }

  .paused i {
    background: none;
    box-shadow: inset 0 0 0 1.5px var(--muted);
  }

  @media (max-width: 900px) {
    header {
      height: auto;
      padding: 10px 12px;
      border-right: 0;
      border-bottom: 1px solid var(--line);
    }

    .menu {
      display: inline-grid;
      width: 36px;
      height: 36px;
    }

    .rest {
      display: none;
      gap: 16px;
      padding: 12px 0 4px;
    }

    .open .rest {
      display: flex;
    }

    nav a {
      height: 42px;
      font-size: 15px;
    }
  }
</style>
