<script lang="ts">
  // Makes or changes a subscription: which events, through which plugins, to where.
  import { call, precondition } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { aliases, destinations, type Subscription } from '../../figures'
  import { filterOf, isScope, wayOf, WAYS } from '../../filter'
  import { language } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { draftOf, stageOf, stages } from '../../pipeline'
  import { configOf } from '../../settings'
  import { told } from '../../told.svelte'
  import { isJson } from '../../ui/Compose.svelte'
  import Confirm from '../../ui/Confirm.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import FilterInput from '../../ui/FilterInput.svelte'
  import Icon from '../../ui/Icon.svelte'
  import { COMPILING } from '../plugin/catalog'
  import Stages, { isValid } from '../plugin/Stages.svelte'

  interface Props {
    topic: string
    subscription?: Subscription
    onclose: () => void
    ondelete?: () => void
  }

  let { topic, subscription, onclose, ondelete = onclose }: Props = $props()

  const text = $derived(language.text.topics)
  const deed = new Deed()
  const lists = live(async (signal) => {
    const query = { limit: 1_000 }
    const [queues, topics] = await Promise.all([
      call('get', '/v1/queues', { query, signal }),
      call('get', '/v1/topics', { query, signal }),
    ])
    return {
      queue: queues.items.map((one) => one.name),
      topic: topics.items.map((one) => one.name),
    }
  }, ONCE)

  // The form begins with the subscription as it is, and then belongs to whoever types.
  // svelte-ignore state_referenced_locally
  const before = subscription
  const chosen = before && wayOf(before)

  let name = $state(before?.name ?? '')
  let way = $state(chosen?.way ?? 'all')
  let value = $state(chosen?.value ?? '')
  let places = $state(
    (before ? destinations(before.to) : [{}]).map((place) => ({
      as: place.as ?? '',
      kind: place.topic ? ('topic' as const) : ('queue' as const),
      name: place.queue ?? place.topic ?? '',
    })),
  )
  let drafts = $state(stages(before).map(draftOf))
  let onFailure = $state(before?.on_failure ?? 'park')
  let isPaused = $state(before?.paused ?? false)
  const isFollower = before?.run === 'from_events'
  let runs = $state<'at_publish' | 'next' | 'past'>(isFollower ? 'next' : 'at_publish')
  let isLeaving = $state(false)

  const policies = $derived(
    runs === 'at_publish'
      ? (['park', 'skip', 'reject'] as const)
      : (['park', 'skip', 'retry', 'stop'] as const),
  )
  const isPolicy = $derived(isScope(way))
  const isGood = $derived(
    name !== '' &&
      places.every((place) => place.name) &&
      (!isPolicy || isJson(value)) &&
      drafts.every(isValid),
  )

  function to() {
    const place = ({ kind, name }: (typeof places)[number]) => ({ [kind]: name })
    const isOne = places.length === 1 && !places[0]!.as
    if (isOne) return place(places[0]!)
    return {
      destinations: Object.fromEntries(places.map((one) => [one.as || one.name, place(one)])),
    }
  }

  async function save() {
    const body = {
      ...(before ? configOf(before) : {}),
      filter: filterOf(way, value),
      unmatched: way === 'unmatched',
      plugin: undefined,
      plugins: drafts.map(stageOf),
      to: to(),
      run: runs === 'at_publish' ? ('at_publish' as const) : ('from_events' as const),
      start: isFollower ? before.start : runs === 'past' ? { sequence: 0 } : undefined,
      on_failure: onFailure,
      paused: isPaused,
    }
    const headers = precondition(before)
    const path = { topic, subscription: name }
    const isDone = await deed.run(() =>
      call('put', '/v1/topics/{topic}/subscriptions/{subscription}', {
        path,
        body,
        headers,
        patience: COMPILING,
      }),
    )
    if (!isDone) return
    told.say(language.text.settings.saved)
    onclose()
  }

  async function remove() {
    await call('delete', '/v1/topics/{topic}/subscriptions/{subscription}', {
      path: { topic, subscription: name },
    })
    ondelete()
    return language.text.queues.deleted(name)
  }
</script>

<Dialog
  title={before ? before.name : text.newSubscription}
  {deed}
  isReady={isGood}
  isWide
  {onclose}
  onsubmit={save}
>
  {#if !before}
    <Field label={language.text.queues.name}>
      <input
        bind:value={name}
        required
        autocomplete="off"
        spellcheck="false"
        placeholder="large-orders"
      />
    </Field>
  {/if}
  <div class="pair">
    <FilterInput ways={WAYS} bind:way bind:value />
  </div>
  {#if !isFollower}
    <Field label={text.runs}>
      <select bind:value={runs}>
        {#each ['at_publish', 'next', 'past'] as const as one (one)}<option value={one}>
            {text.runsWhen[one]}
          </option>{/each}
      </select>
    </Field>
  {/if}
  <Stages
    bind:drafts
    {topic}
    destinations={places.every((place) => place.name) ? aliases(to() as Subscription['to']) : []}
  />
  {#if drafts.length > 0}
    <Field label={text.onFailure}>
      <select bind:value={onFailure}>
        {#each policies as one (one)}<option value={one}>{text.failures[one]}</option>{/each}
      </select>
    </Field>
  {/if}
  <fieldset>
    <legend class="small">{text.bringsTo}</legend>
    {#each places as place, at (at)}
      <div class="row">
        {#if places.length > 1 || drafts.length > 0 || place.as}
          <input
            class="as"
            bind:value={place.as}
            aria-label={text.as}
            placeholder={text.as}
            autocomplete="off"
            spellcheck="false"
          />
        {/if}
        <select class="kind" bind:value={place.kind} aria-label={text.kind}>
          <option value="queue">{text.queue}</option>
          <option value="topic">{text.topic}</option>
        </select>
        <input
          bind:value={place.name}
          list="places-{place.kind}"
          required
          aria-label={language.text.queues.name}
          autocomplete="off"
          spellcheck="false"
          placeholder="orders-large"
        />
        {#if places.length > 1}
          <button
            type="button"
            class="icon-button"
            aria-label={language.text.actions.remove}
            onclick={() => places.splice(at, 1)}
          >
            <Icon name="close" />
          </button>
        {/if}
      </div>
    {/each}
    <button
      type="button"
      class="link small"
      onclick={() => places.push({ as: '', kind: 'queue', name: '' })}
    >
      {text.addPlace}
    </button>
  </fieldset>
  <datalist id="places-queue">
    {#each lists.data?.queue ?? [] as one (one)}<option value={one}></option>{/each}
  </datalist>
  <datalist id="places-topic">
    {#each lists.data?.topic ?? [] as one (one)}<option value={one}></option>{/each}
  </datalist>
  <div class="row spread">
    <label class="row"><input type="checkbox" bind:checked={isPaused} />{text.pause}</label>
    {#if before}
      <button type="button" class="button small danger" onclick={() => (isLeaving = true)}>
        {text.deleteSubscription}
      </button>
    {/if}
  </div>
</Dialog>

{#if isLeaving}
  <Confirm
    title={text.deleteSubscription}
    why={text.deleteSubscriptionWhy}
    {name}
    submit={language.text.actions.remove}
    run={remove}
    onclose={() => (isLeaving = false)}
  />
{/if}

<style>
  .pair {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(240px, 100%), 1fr));
    gap: 16px;
  }

  fieldset {
    display: grid;
    justify-items: start;
    gap: 8px;
    margin: 0;
    padding: 0;
    border: 0;
  }

  legend {
    margin-bottom: 6px;
    font-weight: 500;
  }

  fieldset .row {
    width: 100%;
  }

  .as {
    flex: 0 1 130px;
  }

  .kind {
    flex: 0 0 96px;
  }
</style>
