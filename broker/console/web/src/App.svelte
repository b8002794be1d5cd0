<script lang="ts">
  import type { Component } from 'svelte'

  import { language } from './language.svelte'
  import { attention } from './live.svelte'
  import Overview from './pages/Overview.svelte'
  import { open, router } from './route.svelte'
  import { session } from './session.svelte'
  import type { IconName } from './ui/Icon.svelte'
  import Outdated from './ui/Outdated.svelte'
  import Palette from './ui/Palette.svelte'
  import Side from './ui/Side.svelte'
  import SignIn from './ui/SignIn.svelte'
  import Told from './ui/Told.svelte'

  // Some pages take the name of what they show, and others take nothing.
  type Page = Component<any>

  /** The pages by the first part of the address, with a slash for each name after it. */
  const pages: Record<string, () => Promise<{ default: Page }>> = {
    topology: () => import('./pages/Topology.svelte'),
    topics: () => import('./pages/Topics.svelte'),
    'topics/': () => import('./pages/Topic.svelte'),
    'topics//': () => import('./pages/Subscription.svelte'),
    'topics///': () => import('./pages/ChangeRouting.svelte'),
    changes: () => import('./pages/Changes.svelte'),
    'changes/': () => import('./pages/Change.svelte'),
    queues: () => import('./pages/Queues.svelte'),
    'queues/': () => import('./pages/Queue.svelte'),
    links: () => import('./pages/Links.svelte'),
    'links/': () => import('./pages/Link.svelte'),
    schedules: () => import('./pages/Schedules.svelte'),
    alarms: () => import('./pages/Alarms.svelte'),
    plugins: () => import('./pages/Plugins.svelte'),
    'plugins/': () => import('./pages/Plugin.svelte'),
    cluster: () => import('./pages/Cluster.svelte'),
    access: () => import('./pages/Access.svelte'),
  }

  /** The order of the navigation. */
  const sections: IconName[] = [
    'overview',
    'topology',
    'topics',
    'queues',
    'changes',
    'links',
    'schedules',
    'alarms',
    'plugins',
    'cluster',
    'access',
  ]

  const [section = '', name = '', more = '', view = ''] = $derived(router.now.path)
  const load = $derived(
    (view && pages[`${section}///`]) ||
      (more && pages[`${section}//`]) ||
      (name && pages[`${section}/`]) ||
      pages[section],
  )
  const text = $derived(language.text)

  let main = $state<HTMLElement>()

  $effect(() => {
    const title = text.nav[(section || 'overview') as 'overview']
    document.title = [more, name, title, 'Millrace'].filter(Boolean).join(' · ')
  })

  /** Letters behind `g` that open a page. */
  const letters: Record<string, string> = {
    o: '',
    m: 'topology',
    t: 'topics',
    q: 'queues',
    h: 'changes',
    i: 'links',
    s: 'schedules',
    l: 'alarms',
    p: 'plugins',
    c: 'cluster',
    a: 'access',
  }
  let isGoing = false
  let isFinding = $state(false)

  function press(event: KeyboardEvent) {
    const { key, ctrlKey, metaKey, altKey } = event
    // Not `event.target`, which hides an editor in a shadow root.
    const target = event.composedPath()[0] as HTMLElement
    if (document.querySelector('dialog[open]')) return
    if (key === 'k' && (ctrlKey || metaKey)) {
      event.preventDefault()
      isFinding = true
    }
    if (
      target.isContentEditable ||
      target.matches('input, textarea, select') ||
      ctrlKey ||
      metaKey ||
      altKey
    )
      return
    if (isGoing && letters[key] !== undefined) open([letters[key]].filter(Boolean))
    else if (key === '/' || key === '?') {
      event.preventDefault()
      isFinding = true
    } else if (key === 'p') attention.isPaused = !attention.isPaused
    else if (key === 'j' || key === 'k') step(key === 'j' ? 1 : -1)
    isGoing = key === 'g'
  }

  /** Moves among the rows of lists. */
  function step(by: number) {
    const rows = [...(main?.querySelectorAll<HTMLElement>('.row-link') ?? [])]
    const at = rows.indexOf(document.activeElement as HTMLElement)
    rows[Math.max(0, Math.min(rows.length - 1, at + by))]?.focus()
  }
</script>

<svelte:window onkeydown={press} />

<a class="skip" href="#main" onclick={(event) => (event.preventDefault(), main?.focus())}>
  {text.nav.skip}
</a>
<div class="shell">
  <Side {section} {sections} onfind={() => (isFinding = true)} />
  <main id="main" bind:this={main} tabindex="-1">
    {#if session.isRefused}
      <SignIn />
    {:else if !load}
      <Overview />
    {:else}
      {#key `${section}/${name}/${more}/${view}`}
        {#await load()}
          <span class="hidden" role="status">{text.state.loading}</span>
        {:then { default: Page }}
          <Page {name} {more} />
        {:catch}
          <Outdated />
        {/await}
      {/key}
    {/if}
  </main>
</div>
<Told />
{#if isFinding}<Palette pages={sections} onclose={() => (isFinding = false)} />{/if}

<style>
  .shell {
    display: grid;
    grid-template-columns: 212px minmax(0, 1fr);
    min-height: 100dvh;
  }

  main {
    padding: 28px 36px 64px;
    width: 100%;
    max-width: 1480px;
    outline: none;
  }

  .skip {
    position: fixed;
    top: -60px;
    left: 12px;
    z-index: 10;
    padding: 8px 14px;
    background: var(--raised);
    border-radius: 8px;
  }

  .skip:focus {
    top: 12px;
    box-shadow: var(--shadow);
  }

  @media (max-width: 900px) {
    .shell {
      grid-template: auto 1fr / minmax(0, 1fr);
    }

    main {
      padding: 20px 20px 56px;
    }
  }

  @media (max-width: 480px) {
    main {
      padding: 16px 16px 48px;
    }
  }
</style>
