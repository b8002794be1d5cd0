<script lang="ts">
  import { destinations, type Subscription } from '../../figures'
  import { brief, wayOf } from '../../filter'
  import { subscriptionTrouble } from '../../health'
  import { language, short } from '../../language.svelte'
  import { live, SELDOM } from '../../live.svelte'
  import { inForce, rule, toInForce } from '../../pipeline'
  import { link, router } from '../../route.svelte'
  import Icon from '../../ui/Icon.svelte'
  import { isAt, isOutbound, listLinks } from '../link/links'
  import LinkSection from '../link/Section.svelte'
  import VersionTag from '../routing/VersionTag.svelte'
  import EditSubscription from './EditSubscription.svelte'
  import Parked from './Parked.svelte'
  import Progress from './Progress.svelte'

  let { topic, items }: { topic: string; items: Subscription[] } = $props()

  const text = $derived(language.text.topics)
  const allLinks = live(listLinks, SELDOM)
  const links = $derived(allLinks.data?.items.filter((one) => isAt(one, 'topic', topic)) ?? [])
  let isNew = $state(false)

  const parked = $derived(items.find((one) => one.name === router.now.query.get('parked')))
  const followed = $derived(items.find((one) => one.name === router.now.query.get('progress')))
  const close = () => {
    isNew = false
    router.set({ parked: '', progress: '' })
  }
</script>

<div class="row bar">
  <p class="muted small">{text.subscriptionsWhat}</p>
  <button class="button" onclick={() => (isNew = true)}>
    <Icon name="plus" size={14} />{text.newSubscription}
  </button>
</div>

{#if items.length === 0}
  <div class="panel none">
    <h2>{text.noSubscriptions}</h2>
    {#if !links.some(isOutbound)}<p class="muted">{text.noSubscriptionsWhy}</p>{/if}
  </div>
{:else}
  <ul class="panel">
    {#each items as one (one.name)}
      {const taken = $derived(wayOf(one))}
      {const trouble = $derived(subscriptionTrouble(one))}
      <li>
        <div class="head">
          <a class="name" href={link(['topics', topic, one.name])}>{one.name}</a>
          {#if one.paused}<span class="tag warn">
              {text.paused}
            </span>{:else if trouble && (trouble.severity === 'bad' || !one.counters?.parked)}<span
              class="tag cut {trouble.severity}"
              title={trouble.why}
            >
              {trouble.title}
            </span>{/if}
          {#if one.run === 'from_events'}
            <button class="link small" onclick={() => router.set({ progress: one.name })}>
              {text.progress}
            </button>
          {/if}
        </div>
        <span class="small cut filter" title={taken.value}>
          <span class="muted">{text.ways[taken.way]}</span>
          {#if taken.value}<code>{brief(taken)}</code>{/if}
        </span>
        <span class="row rule">
          <VersionTag subscription={{ ...one, topic }} />
          <code class="cut" title={rule(inForce(one))}>{rule(inForce(one))}</code>
        </span>
        <span class="row wrap to">
          {#each destinations(toInForce(one)) as place, at (at)}
            <a
              class="link small"
              href={link(place.queue ? ['queues', place.queue] : ['topics', place.topic!])}
            >
              {place.queue ?? place.topic}
            </a>
          {/each}
        </span>
        <span class="parked">
          {#if one.counters?.parked}
            <button class="button small warn" onclick={() => router.set({ parked: one.name })}>
              {short(one.counters.parked)}
              {text.parkedShort}
            </button>
          {/if}
        </span>
      </li>
    {/each}
  </ul>
{/if}
<LinkSection items={links} />

{#if isNew}
  <EditSubscription {topic} onclose={close} />
{:else if parked}
  <Parked {topic} subscription={parked} onclose={close} />
{:else if followed}
  <Progress {topic} subscription={followed} onclose={close} />
{/if}

<style>
  .bar {
    justify-content: space-between;
    margin-bottom: 12px;
  }

  .none {
    display: grid;
    justify-items: center;
    gap: 6px;
    padding: 44px 20px;
    text-align: center;
  }

  li {
    display: grid;
    grid-template-columns:
      minmax(120px, 1.2fr) minmax(0, 1.8fr) minmax(0, 2.6fr) minmax(0, 1.6fr)
      96px;
    gap: 4px 18px;
    align-items: center;
    min-height: 46px;
    padding: 8px 16px;
    border-top: 1px solid var(--line);
  }

  li:first-child {
    border-top: 0;
  }

  .head {
    display: flex;
    flex-wrap: wrap;
    gap: 2px 8px;
    min-width: 0;
  }

  .name {
    font-weight: 500;
    text-align: left;
    overflow-wrap: anywhere;
  }

  .name:hover {
    color: var(--accent);
  }

  .to {
    gap: 2px 12px;
  }

  .parked {
    text-align: right;
  }

  @media (max-width: 1100px) {
    li {
      grid-template-columns: minmax(0, 1fr) auto;
      padding: 12px 16px;
    }

    .filter,
    .rule,
    .to {
      grid-column: 1;
    }

    .parked {
      grid-area: 1 / 2;
    }
  }
</style>
