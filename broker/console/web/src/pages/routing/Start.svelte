<script lang="ts">
  // Shows the broker's verdict on an edit, takes the user's wishes, and starts the rollout.
  import { untrack } from 'svelte'

  import { stringify, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import type { Target } from '../../pipeline'
  import type { Right } from '../../rights.svelte'
  import { pluginText } from '../../text/plugins'
  import { routingText } from '../../text/routing'
  import { told } from '../../told.svelte'
  import Denial from '../../ui/Denial.svelte'
  import Field from '../../ui/Field.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import { changesUnmatched, deploy, overwrite, rolloutOf, start, type Review } from './review'
  import type { Routing } from './version'
  import { isTrial, MODES, type Wish } from './wish.svelte'

  type Remark = Schemas['Remark']

  interface Props {
    target: Target
    /** The new version, if the form is complete and changes something. */
    routing?: Routing
    wish: Wish
    /** That of exactly this version and wish. */
    review?: Review
    /** Why nothing can start, apart from what this component finds. */
    obstacle?: string
    right: Right
    onstarted: () => void
  }

  let { target, routing, wish, review, obstacle, right, onstarted }: Props = $props()

  const all = $derived(routingText())
  const text = $derived(all.start)
  const deed = new Deed()
  let reason = $state('')
  let isResetIntended = $state(false)

  // The review is gone while the next one runs, but the controls that depend on it must stay.
  let isStateful = $state(false)
  let isManual = $state(false)
  let objections = $state.raw<Remark[]>([])

  const keyOf = (remark: Remark) => remark.accept.join(' ')
  const isAccepted = (remark: Remark) => remark.accept.every((word) => wish.accept.includes(word))

  function adopt(latest: Review) {
    isStateful = latest.isStateful
    isManual = !latest.verdict
    if (!isStateful) wish.oldState = 'keep'

    objections = [...objections.filter(isAccepted), ...latest.objections].sort((one, other) =>
      keyOf(one).localeCompare(keyOf(other)),
    )
  }

  function tick(objection: Remark, isTicked: boolean) {
    const others = wish.accept.filter((word) => !objection.accept.includes(word))
    wish.accept = isTicked ? [...others, ...objection.accept] : others
  }

  // Consent is given to one version.
  const draft = $derived(stringify(routing))
  $effect(() => {
    void draft
    wish.accept = []
    objections = []
    isResetIntended = false
  })
  $effect(() => {
    if (review) untrack(() => adopt(review))
  })

  const keepsState = $derived(wish.oldState === 'keep')
  const chosen = $derived(review?.verdict && rolloutOf(review.verdict))
  const options = $derived(
    isManual && wish.mode !== 'recommended' ? wish.options : (chosen?.options ?? undefined),
  )
  const isSwitch = $derived(options ? !isTrial(options) : wish.mode === 'switch')
  const isOverwrite = $derived(isManual && isSwitch && keepsState)
  const warnings = $derived(review?.verdict?.warnings.filter(({ accept }) => !accept.length) ?? [])

  const blocker = $derived.by(() => {
    if (obstacle || !routing) return obstacle
    if (isManual && !options) return text.manual
    const isDeployment = isManual ? !isOverwrite : !keepsState
    return isDeployment && changesUnmatched(target, routing) ? text.unmatched : undefined
  })
  const isReady = $derived(
    !!routing &&
      !blocker &&
      !right.denial &&
      review?.objections.length === 0 &&
      (wish.oldState !== 'reset' || isResetIntended),
  )

  async function begin() {
    const switched = wish.oldState === 'migrate' ? text.migrating : text.switched
    const message = isSwitch ? switched : text.started

    if (review!.verdict) await start(target, routing!, review!.verdict, reason || undefined)
    else if (isOverwrite) await overwrite(target, routing!)
    else await deploy(target, routing!, wish.options, reason || undefined)

    told.say(message)
    onstarted()
  }

  function submit(event: SubmitEvent) {
    event.preventDefault()
    if (isReady) void deed.run(begin)
  }
</script>

<form onsubmit={submit}>
  <div role="status">
    {#if blocker}<p class="muted">{blocker}</p>
    {:else if !options || !review}<p class="muted">{text.waiting}</p>
    {:else}
      {#if wish.mode === 'switch'}<p class="warn">{text.forced}</p>
      {:else}
        <p>
          {chosen && text.reasons[chosen.reason]}
          {isSwitch ? text.atOnce : text.trial(options)}
          {#if options.fallback && !isStateful}{all.trial.fallback}{/if}
        </p>
      {/if}
      {#if target.resource.project}<p class="small muted">{text.notProject}</p>{/if}
      {#each warnings as { code, detail }, at (at)}
        <p class="warn">{text.remark(text.codes[code] ?? code, detail)}</p>
      {/each}
    {/if}
  </div>
  {#if objections.length > 0 && !blocker}
    <div class="objections" role="group" aria-labelledby="objections">
      <p id="objections" class="small">{text.objections}</p>
      {#each objections as objection, at (at)}
        {const { code, detail, accept } = $derived(objection)}
        <label class="row bad">
          <input
            type="checkbox"
            checked={isAccepted(objection)}
            onchange={(event) => tick(objection, event.currentTarget.checked)}
          />
          {code === 'consent_needed'
            ? `${pluginText().consent} ${accept.join(', ')}`
            : text.remark(text.codes[code] ?? code, detail)}
        </label>
      {/each}
    </div>
  {/if}
  {#if isStateful}
    <Field label={text.oldState} help={text.oldStates[wish.oldState][1]}>
      <select bind:value={wish.oldState}>
        {#each Object.entries(text.oldStates) as [value, [name]] (value)}
          <option {value}>{name}</option>
        {/each}
      </select>
    </Field>
  {/if}
  {#if wish.oldState === 'reset' && !blocker}
    <label class="row bad">
      <input type="checkbox" bind:checked={isResetIntended} />{text.reset}
    </label>
  {/if}
  <details {@attach (details) => void (details.open ||= isManual)}>
    <summary class="small">{text.options}</summary>
    <fieldset>
      <legend class="hidden">{text.title}</legend>
      {#each MODES as mode (mode)}
        <label class="row">
          <input
            type="radio"
            name="mode"
            value={mode}
            disabled={mode === 'recommended' ? isManual : mode !== 'switch' && !keepsState}
            bind:group={wish.mode}
          />{text.modes[mode]}
        </label>
      {/each}
    </fieldset>
    {#if wish.mode !== 'switch' && keepsState}
      <div class="limits">
        {#each ['failures', 'drift'] as const as limit (limit)}
          <Field label={text[limit]}>
            <input
              type="number"
              min="0"
              max="100"
              step="any"
              placeholder={limit === 'drift' ? all.guard.noLimit : '1'}
              bind:value={wish[limit]}
            />
          </Field>
        {/each}
      </div>
    {/if}
  </details>
  <Denial {right} />
  {#if deed.problem}<Refusal problem={deed.problem} />{/if}
  <div class="row wrap go">
    {#if !isOverwrite}
      <input
        bind:value={reason}
        aria-label={all.reason}
        placeholder={`${all.reason}: ${all.reasonHint}`}
        maxlength="200"
        autocomplete="off"
      />
    {/if}
    <button
      class={['button main', { danger: wish.mode === 'switch' }]}
      disabled={!isReady || deed.isBusy}
    >
      {text.submit[isSwitch ? 'switch' : wish.mode]}
    </button>
  </div>
</form>

<style>
  .objections {
    display: grid;
    gap: 6px;
    padding: 10px 12px;
    background: var(--bad-tint);
    border-radius: 8px;
  }

  form,
  [role='status'],
  fieldset {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 12px;
  }

  [role='status'],
  fieldset {
    gap: 6px;
  }

  summary {
    width: fit-content;
    color: var(--accent);
    cursor: pointer;
  }

  fieldset {
    margin: 10px 0;
    padding: 0;
    border: 0;
  }

  .limits {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(180px, 100%), 1fr));
    gap: 12px 16px;
  }

  .go {
    justify-content: flex-end;
  }

  .go input {
    flex: 1 1 200px;
    width: auto;
  }
</style>
