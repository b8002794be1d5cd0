<script lang="ts">
  // Makes or changes a subscription: which events, through which plugins, to where.
  import { call, whole } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { aliases, type Subscription } from '../../figures'
  import { filterChanges, isScope, wayOf, WAYS } from '../../filter'
  import { language } from '../../language.svelte'
  import { draftOf, stageOf, stages } from '../../pipeline'
  import { told } from '../../told.svelte'
  import { isJson } from '../../ui/Compose.svelte'
  import Confirm from '../../ui/Confirm.svelte'
  import Dialog from '../../ui/Dialog.svelte'
  import Field from '../../ui/Field.svelte'
  import FilterInput from '../../ui/FilterInput.svelte'
  import { COMPILING } from '../plugin/catalog'
  import Places, { placesOf, toOf } from '../plugin/Places.svelte'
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

  // The form begins with the subscription as it is, and then belongs to whoever types.
  // svelte-ignore state_referenced_locally
  const before = subscription
  const chosen = wayOf(before ?? {})

  let name = $state(before?.name ?? '')
  let way = $state(chosen.way)
  let value = $state(chosen.value)
  let places = $state(placesOf(before?.to))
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

  async function save() {
    const body = {
      ...filterChanges(chosen, { way, value }),
      unmatched: way === 'unmatched',
      plugin: undefined,
      plugins: drafts.map(stageOf),
      to: whole(toOf(places, before?.to)),
      run: runs === 'at_publish' ? ('at_publish' as const) : ('from_events' as const),
      start: isFollower ? before.start : runs === 'past' ? { sequence: 0 } : undefined,
      on_failure: onFailure,
      paused: isPaused,
    }
    const path = { topic, subscription: name }
    const isDone = await deed.run(() =>
      call('put', '/v1/topics/{topic}/subscriptions/{subscription}', {
        path,
        before,
        body,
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
  {#if before?.canary}<p class="warn small">{text.trialOpen}</p>{/if}
  <Stages
    bind:drafts
    {topic}
    destinations={places.every((place) => place.name) ? aliases(toOf(places)) : []}
  />
  {#if drafts.length > 0}
    <Field label={text.onFailure}>
      <select bind:value={onFailure}>
        {#each policies as one (one)}<option value={one}>{text.failures[one]}</option>{/each}
      </select>
    </Field>
  {/if}
  <Places bind:places hasPlugin={drafts.length > 0} />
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
</style>
