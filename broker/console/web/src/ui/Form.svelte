<script lang="ts">
  // The settings of a thing: as fields, or as the JSON that the API takes.
  import { indented, parse, whole, type RawJson } from '../api/client'
  import { configOf } from '../api/merge'
  import { Deed } from '../deed.svelte'
  import { bytes, duration, language } from '../language.svelte'
  import { read, write, type Config, type Field as Spec } from '../settings'
  import { told } from '../told.svelte'
  import Field from './Field.svelte'
  import Refusal from './Refusal.svelte'

  interface Props {
    /** The thing as the API shows it. */
    thing: { version: number }
    groups: Record<string, Spec[]>
    /** The label and the help of each field, by its path. */
    words: Record<string, string[]>
    /** Stores the configuration, if nobody has changed it meanwhile. */
    save: (body: RawJson, before: { version: number }) => Promise<{ version: number }>
  }

  let { thing, groups, words, save }: Props = $props()

  const text = $derived(language.text.settings)
  const titles = $derived(text.groups as Record<string, string>)
  const deed = new Deed()

  // svelte-ignore state_referenced_locally
  let version = $state(thing.version)
  // svelte-ignore state_referenced_locally
  let draft = $state.raw<Config>(configOf(thing))
  let isChanged = $state(false)
  let json = $state<string>()
  let isBroken = $state(false)

  // What others change is shown, unless it would overwrite what is being typed.
  $effect(() => {
    if (!isChanged && thing.version !== version) reset()
  })

  const reset = () => show(thing)

  function show(stored: Props['thing']) {
    draft = configOf(stored)
    version = stored.version
    isChanged = false
    deed.problem = undefined
    if (json !== undefined) json = indented(draft)
  }

  // An edit hides no field that has a value: a conflicting one must be there to be cleared.
  const isShown = ({ applies, path }: Spec) =>
    !applies || applies(thing) || applies(draft) || read(draft, path) !== undefined

  function change(spec: Spec, value: unknown) {
    draft = write(draft, spec.path, value)
    isChanged = true
  }

  function toggle(spec: Spec, isOn: boolean) {
    const isDefault = isOn === (spec.isOnByDefault ?? false)
    change(spec, isDefault ? undefined : isOn)
  }

  const isNumber = ({ kind }: Spec) => kind === 'seconds' || kind === 'number' || kind === 'bytes'

  function typed(spec: Spec, value: string) {
    const { kind } = spec
    if (value.trim() === '') change(spec, undefined)
    else if (kind === 'list') change(spec, value.split(/[ ,]+/).filter(Boolean).map(Number))
    else if (kind === 'lines') change(spec, value)
    else if (kind === 'json') useJson(value, (parsed) => change(spec, parsed))
    else change(spec, isNumber(spec) ? Number(value) : value.trim())
  }

  function useJson(value: string, use: (parsed: Config) => void) {
    isChanged = true
    try {
      use(parse(value))
      isBroken = false
    } catch {
      isBroken = true
    }
  }

  function placeholder({ kind, unset }: Spec, value: unknown): string {
    if (kind === 'secret') return ''
    if (value === null) return text.unset.unlimited
    return typeof unset === 'number' ? String(unset) : text.unset[unset]
  }

  function hint({ kind }: Spec, value: unknown): string {
    if (typeof value !== 'number') return ''
    if (kind === 'seconds' && value >= 60) return `= ${duration(value)}`
    return kind === 'bytes' && value >= 1024 ? `= ${bytes(value)}` : ''
  }

  /** Clearing the field that turns a part on removes the whole part, unless another keeps it on. */
  function withoutClosed(config: Config): Config {
    const isCleared = ({ path }: Spec) => read(thing, path) && !read(config, path)
    const specs = Object.values(groups).flat()
    const isClosed = (part: string) =>
      !specs.some(({ opens, path }) => opens === part && read(config, path))
    const parts = specs
      .filter(isCleared)
      .flatMap((spec) => spec.opens ?? [])
      .filter(isClosed)
    return parts.reduce((rest, part) => write(rest, part, undefined), config)
  }

  async function submit(event: SubmitEvent) {
    event.preventDefault()
    const sent = draft
    let saved = thing
    const isDone = await deed.run(async () => {
      saved = await save(whole(withoutClosed(sent)), { version })
      version = saved.version
    })
    if (!isDone) return
    // What was typed meanwhile is still to be saved.
    isChanged = draft !== sent
    // The response has no secrets, so those that were typed leave the page.
    if (!isChanged) show(saved)
    told.say(text.saved)
  }
</script>

<form class="panel" onsubmit={submit}>
  <div class="row spread bar">
    <span class="small muted">{text.whole}</span>
    <button
      type="button"
      class="link small"
      onclick={() => (json = json === undefined ? indented(draft) : undefined)}
    >
      {json === undefined ? text.asJson : text.asFields}
    </button>
  </div>
  {#if json !== undefined}
    <textarea
      aria-label="JSON"
      rows="22"
      spellcheck="false"
      bind:value={json}
      oninput={() => useJson(json ?? '', (parsed) => (draft = parsed))}></textarea>
  {:else}
    {#each Object.entries(groups).filter( ([, specs]) => specs.some(isShown) ) as [group, specs] (group)}
      <fieldset>
        <legend><h2 class="small">{titles[group]}</h2></legend>
        {#each specs.filter(isShown) as spec (spec.path)}
          {const value = $derived(read(draft, spec.path))}
          {const [label = spec.path, help = ''] = $derived(words[spec.path] ?? [])}
          {#if spec.kind === 'flag'}
            <label class="flag">
              <input
                type="checkbox"
                checked={(value ?? spec.isOnByDefault) === true}
                onchange={(event) => toggle(spec, event.currentTarget.checked)}
              />
              <span>
                <strong class="small">{label}</strong><br /><span class="small muted">{help}</span>
              </span>
            </label>
          {:else}
            <Field {label} {help}>
              {#if Array.isArray(spec.kind)}
                <select
                  value={value ?? spec.kind[0]}
                  onchange={(event) => typed(spec, event.currentTarget.value)}
                >
                  {#each spec.kind as choice (choice)}<option>{choice}</option>{/each}
                </select>
              {:else if spec.kind === 'json'}
                <textarea
                  rows="8"
                  spellcheck="false"
                  value={value === undefined ? '' : indented(value)}
                  oninput={(event) => typed(spec, event.currentTarget.value)}></textarea>
              {:else if spec.kind === 'lines'}
                <textarea
                  rows="8"
                  spellcheck="false"
                  value={String(value ?? '')}
                  oninput={(event) => typed(spec, event.currentTarget.value)}></textarea>
              {:else}
                <span class="with-hint">
                  <input
                    value={Array.isArray(value) ? value.join(', ') : (value ?? '')}
                    inputmode={isNumber(spec) ? 'numeric' : undefined}
                    type={isNumber(spec) ? 'number' : spec.kind === 'secret' ? 'password' : 'text'}
                    min="0"
                    autocomplete={spec.kind === 'secret' ? 'new-password' : 'off'}
                    spellcheck="false"
                    placeholder={placeholder(spec, value)}
                    oninput={(event) => typed(spec, event.currentTarget.value)}
                  />
                  <span class="small muted">
                    {hint(spec, value === undefined ? spec.unset : value)}
                  </span>
                </span>
              {/if}
            </Field>
          {/if}
        {/each}
      </fieldset>
    {/each}
  {/if}
  {#if deed.problem}<Refusal problem={deed.problem} />{/if}
  {#if deed.problem?.status === 412}<p class="small warn">{text.meanwhile}</p>{/if}
  {#if isChanged}
    <footer class="row">
      <span class="small muted">{isBroken ? text.broken : text.unsaved}</span>
      <button type="button" class="button" onclick={reset}>{text.discard}</button>
      <button class="button main" disabled={isBroken || deed.isBusy}>
        {language.text.actions.save}
      </button>
    </footer>
  {/if}
</form>

<style>
  form {
    padding: 14px 18px 18px;
  }

  .bar {
    margin-bottom: 4px;
  }

  fieldset {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(min(250px, 100%), 1fr));
    gap: 16px 24px;
    margin: 0;
    padding: 18px 0 20px;
    border: 0;
    border-top: 1px solid var(--line);
  }

  legend {
    float: left;
    grid-column: 1 / -1;
    padding: 0;
  }

  .flag {
    display: flex;
    gap: 10px;
    align-items: baseline;
  }

  strong {
    font-weight: 500;
  }

  .with-hint {
    position: relative;
  }

  .with-hint .muted {
    position: absolute;
    right: 30px;
    top: 7px;
    pointer-events: none;
  }

  footer {
    position: sticky;
    bottom: 0;
    justify-content: flex-end;
    padding: 12px 0 0;
    border-top: 1px solid var(--line);
    background: var(--surface);
  }

  footer span {
    margin-right: auto;
  }
</style>
