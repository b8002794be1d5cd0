<script lang="ts">
  import { arrived, remember, subscriptions, topics, type Topic } from '../figures'
  import { language, pace, short, whole } from '../language.svelte'
  import { live, SELDOM } from '../live.svelte'
  import { curve, reach, speed } from '../past.svelte'
  import { link, router } from '../route.svelte'
  import { page, RANKED_MAX, ranking, sorted } from '../sorting'
  import Find from '../ui/Find.svelte'
  import Head from '../ui/Head.svelte'
  import Icon from '../ui/Icon.svelte'
  import Pages from '../ui/Pages.svelte'
  import Spark from '../ui/Spark.svelte'
  import State from '../ui/State.svelte'
  import NewTopic from './topic/NewTopic.svelte'

  const text = $derived(language.text.topics)
  const find = $derived(router.now.query.get('find') ?? '')
  let isCut = $state(false)
  let isNew = $state(false)

  const all = live(async (signal) => {
    const found = await topics(signal, isCut ? ranking(keys) : undefined)
    isCut ||= found.isCut
    return found.items
  })
  const feeds = live(subscriptions, SELDOM)

  const span = $derived(reach(5))
  const own = $derived(Map.groupBy(feeds.data?.items ?? [], (one) => one.topic))
  const subscribers = (topic: Topic) => own.get(topic.name) ?? []
  const parked = (topic: Topic) =>
    subscribers(topic).reduce((sum, one) => sum + (one.counters?.parked ?? 0), 0)
  const rate = (topic: Topic) => speed(`topic:${topic.name} arrived`)
  const keys = {
    name: (topic: Topic) => topic.name,
    rate: (topic: Topic) => rate(topic) ?? 0,
    published: (topic: Topic) => (topic.counters ? arrived(topic) : -1),
    kept: (topic: Topic) => topic.counters?.kept ?? -1,
    subscriptions: (topic: Topic) => subscribers(topic).length,
    parked,
  }

  function rows(items: Topic[]): Topic[] {
    const wanted = items.filter((topic) => topic.name.toLowerCase().includes(find.toLowerCase()))
    return isCut ? wanted : sorted(wanted, keys, 'name')
  }

  $effect(() => {
    const objects = page(rows(all.data ?? [])).map((topic) => `topic:${topic.name}`)
    // Without the past, the lines begin now.
    remember(objects, 'arrived').catch(() => undefined)
  })
</script>

<div class="row spread wrap head">
  <h1>{language.text.nav.topics}</h1>
  <div class="row tools">
    <Find label={text.find} />
    <button class="button main" onclick={() => (isNew = true)}>
      <Icon name="plus" size={14} />{text.create}
    </button>
  </div>
</div>

<State of={all} height={400}>
  {#snippet children(items)}
    {const found = $derived(rows(items))}
    {#if items.length === 0 && !find}
      <div class="panel none">
        <h2>{text.none}</h2>
        <p class="muted">{text.noneWhy}</p>
        <pre>millrace topic create orders</pre>
      </div>
    {:else}
      <div class="panel">
        <table class="list">
          <thead>
            <tr>
              <Head by="name" label={language.text.queues.name} isDefault />
              <th class="mid"><span class="hidden">{text.lastMinutes}</span></th>
              <Head by="rate" label={text.rate} isNumber />
              <Head by="subscriptions" label={text.subscriptions} isNumber class="mid" />
              <Head by="parked" label={text.parked} isNumber />
              <Head by="published" label={text.published} isNumber class="wide" />
              <Head by="kept" label={text.kept} isNumber class="mid" />
            </tr>
          </thead>
          <tbody>
            {#each page(found) as topic (topic.name)}
              {const now = $derived(rate(topic))}
              <tr>
                <td class="grow cut">
                  <a class="row-link" href={link(['topics', topic.name])}>{topic.name}</a>
                </td>
                <td class="mid spark">
                  <Spark
                    points={curve(`topic:${topic.name} arrived`, span, 40, true)}
                    {span}
                    height={20}
                  />
                </td>
                <td class="right strong">
                  {#if now === undefined}–{:else}
                    {pace(now)}<span class="muted light">{language.text.perSecond}</span>
                  {/if}
                </td>
                <td class="right mid">{feeds.data ? whole(subscribers(topic).length) : ''}</td>
                <td class={['right', { warn: parked(topic), muted: !parked(topic) }]}>
                  {feeds.data ? short(parked(topic)) : ''}
                </td>
                <td class="right wide muted">
                  {topic.counters ? short(arrived(topic)) : '–'}
                </td>
                <td class="right mid muted">{topic.counters ? short(topic.counters.kept) : '–'}</td>
              </tr>
            {/each}
          </tbody>
        </table>
        {#if found.length === 0}<p class="muted nothing">{text.nothing(find)}</p>{/if}
        <Pages total={found.length} />
      </div>
      {#if isCut && found.length >= RANKED_MAX}<p class="muted small nothing">
          {text.cut(whole(RANKED_MAX))}
        </p>{/if}
    {/if}
  {/snippet}
</State>

{#if isNew}<NewTopic onclose={() => (isNew = false)} />{/if}

<style>
  .head {
    margin-bottom: 18px;
  }

  .tools {
    flex: 1;
    justify-content: flex-end;
    max-width: 420px;
  }

  @media (max-width: 480px) {
    .tools {
      flex-basis: 100%;
      max-width: none;
    }
  }

  .panel {
    overflow: hidden;
  }

  .spark {
    min-width: 130px;
  }

  .strong {
    font-weight: 600;
  }

  .light {
    font-weight: 400;
  }

  .nothing {
    padding: 14px 16px;
  }

  .none {
    display: grid;
    justify-items: center;
    gap: 8px;
    padding: 56px 20px;
    text-align: center;
  }
</style>
